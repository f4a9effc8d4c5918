//! Clients that have subscribed to a channel, and read what they are sent.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, bail};
use tessera_load::ReplyCounter;
use tessera_platform::poll::{EventFlags, Events, Pollable, Poller};

/// Listeners on a thread of their own, which ends when they are dropped.
pub struct Listeners {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Listeners {
    /// Connects `count` clients that subscribe to `channel`.
    ///
    /// # Errors
    /// If the server does not take them.
    pub fn of(address: SocketAddr, count: usize) -> Result<Listeners> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut streams = Vec::new();
        let poller = Poller::new()?;
        for at in 0..count {
            let mut stream = TcpStream::connect(address)?;
            greet(&mut stream, &["SUBSCRIBE channel"])?;
            stream.set_nonblocking(true)?;
            let stream = Pollable::new(stream);
            poller.add(&stream, at as u64, EventFlags::IN)?;
            streams.push(stream);
        }
        let is_over = Arc::clone(&stop);
        let read = move || {
            let (mut buffer, mut events) = (vec![0; 64 << 10], Events::with_capacity(256));
            while !is_over.load(Relaxed) {
                if poller.wait(&mut events, Duration::from_millis(100)).is_err() {
                    return;
                }
                for event in events.iter() {
                    // An end, or an error, shows in what the publishers are told.
                    let _ = streams[event.token as usize].read(&mut buffer);
                }
            }
        };
        let thread = (count > 0).then(|| std::thread::spawn(read));
        Ok(Listeners { stop, thread })
    }
}

/// Says these lines, and waits until they are answered.
pub(crate) fn greet(stream: &mut TcpStream, lines: &[&str]) -> Result<()> {
    let mut counter = ReplyCounter::default();
    for line in lines {
        stream.write_all(format!("{line}\r\n").as_bytes())?;
    }
    let mut buffer = [0; 4096];
    while counter.replies < lines.len() as u64 {
        let count = stream.read(&mut buffer)?;
        counter.feed(&buffer[..count])?;
        if let Some(error) = counter.first_error() {
            bail!("the server does not take {lines:?}: {error}");
        }
        if count == 0 {
            bail!("the server hangs up after {lines:?}");
        }
    }
    Ok(())
}

impl Drop for Listeners {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
