//! A TCP relay that delays all bytes, as the network between two zones does.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

/// The most bytes of one read, and the most reads that are under way in one direction.
const PIECE: usize = 64 << 10;
const MOST_PIECES: usize = 4096;

/// Relays connections to `target` until the process ends. Returns the relay's port.
pub(crate) fn start(target: SocketAddr, round_trip: Duration) -> Result<u16> {
    let listener = TcpListener::bind((target.ip(), 0))?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            // The peer sees the end of a connection that cannot be relayed.
            let _ = connect(&near, target, round_trip / 2);
        }
    });
    Ok(port)
}

fn connect(near: &TcpStream, target: SocketAddr, delay: Duration) -> Result<()> {
    let far = TcpStream::connect(target)?;
    for (from, to) in [(near, &far), (&far, near)] {
        to.set_nodelay(true)?;
        copy(from.try_clone()?, to.try_clone()?, delay);
    }
    Ok(())
}

fn copy(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, pieces) = mpsc::sync_channel::<(Instant, Vec<u8>)>(MOST_PIECES);
    thread::spawn(move || {
        let mut buffer = vec![0; PIECE];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now() + delay, buffer[..count].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        for (due, bytes) in pieces {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
