//! Links between nodes that share a secret (`cluster-bus-secret`).
//!
//! The cluster bus of Redis believes whoever reaches its port. With a secret a link begins with a
//! handshake, in which each end proves that it knows the secret without showing it. The one that
//! has connected proves it first, so that a stranger learns nothing to try guesses on. From then on
//! all bytes are sealed (`tessera_cluster::bus::seal`).
//!
//! Nodes of other makes do not know this. Those in `cluster-bus-trusted` are spoken to without it.
//!
//! Not here: encryption. TLS does that, and the two can be combined. Without a secret, the core
//! guards the bus with the password (`control/guard.rs`).

use crate::server::random_bytes;
use std::io::{Error, ErrorKind, Result};
use std::net::IpAddr;
use tessera_cluster::bus::seal::{End, LinkKeys, NONCE_LEN, PROOF_LEN, Seal};
use tessera_config::Config;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The first bytes of a link with a secret. Those of other links are `RCmb`.
const HELLO: [u8; 8] = *b"TSRbus\x00\x01";

/// How a link with a peer is to begin.
pub(super) struct Greeting {
    secret: Vec<u8>,
    /// The peer may be a node that knows no secret.
    is_trusted: bool,
}

impl Greeting {
    /// `None`: as in Redis, with the first packet.
    pub(super) fn with(peer: IpAddr, config: &Config) -> Option<Greeting> {
        let secret = config.cluster.bus_secret.reveal()?.to_vec();
        Some(Greeting { secret, is_trusted: config.cluster.bus_trusted.contains(peer) })
    }

    /// The beginning of a link to the peer.
    ///
    /// # Errors
    /// If the connection ends, or the peer does not know the secret.
    pub(super) async fn open(
        self,
        reading: &mut (impl AsyncRead + Unpin),
        writing: &mut (impl AsyncWrite + Unpin),
    ) -> Result<Seals> {
        if self.is_trusted {
            return Ok(Seals::default());
        }
        in_time(async {
            let own: [u8; NONCE_LEN] = random_bytes();
            writing.write_all(&[&HELLO[..], &own].concat()).await?;
            writing.flush().await?;
            let theirs: [u8; NONCE_LEN] = read(reading).await?;
            let keys = LinkKeys { secret: &self.secret, opener: own, accepter: theirs };
            writing.write_all(&keys.proof(End::Opener)).await?;
            writing.flush().await?;
            let proof: [u8; PROOF_LEN] = read(reading).await?;
            Seals::of(&keys, [End::Opener, End::Accepter], &proof)
        })
        .await
    }

    /// The beginning of a link that the peer has opened.
    ///
    /// # Errors
    /// If the connection ends, or the peer does not know the secret and is not trusted.
    pub(super) async fn accept(
        self,
        reading: &mut (impl AsyncRead + Unpin),
        writing: &mut (impl AsyncWrite + Unpin),
    ) -> Result<Seals> {
        in_time(async {
            let first: [u8; HELLO.len()] = read(reading).await?;
            if first != HELLO {
                return match self.is_trusted {
                    true => Ok(Seals { first: first.to_vec(), ..Seals::default() }),
                    false => Err(stranger()),
                };
            }
            let theirs: [u8; NONCE_LEN] = read(reading).await?;
            let own: [u8; NONCE_LEN] = random_bytes();
            writing.write_all(&own).await?;
            writing.flush().await?;
            let keys = LinkKeys { secret: &self.secret, opener: theirs, accepter: own };
            let proof: [u8; PROOF_LEN] = read(reading).await?;
            let seals = Seals::of(&keys, [End::Accepter, End::Opener], &proof)?;
            writing.write_all(&keys.proof(End::Accepter)).await?;
            writing.flush().await?;
            Ok(seals)
        })
        .await
    }
}

/// The terms on which a link was made.
pub(super) struct Admission {
    peer: IpAddr,
    /// The secret that the peer had to prove, if any.
    secret: Option<Vec<u8>>,
}

impl Admission {
    pub(super) fn of(peer: IpAddr, greeting: Option<&Greeting>) -> Admission {
        let demanding = greeting.filter(|greeting| !greeting.is_trusted);
        Admission { peer, secret: demanding.map(|greeting| greeting.secret.clone()) }
    }

    /// Whether this configuration asks no proof of the peer, or the same as the link did.
    pub(super) fn holds(&self, config: &Config) -> bool {
        Greeting::with(self.peer, config)
            .is_none_or(|now| now.is_trusted || self.secret == Some(now.secret))
    }
}

async fn in_time(shaking: impl Future<Output = Result<Seals>>) -> Result<Seals> {
    match tokio::time::timeout(super::link::HANDSHAKE, shaking).await {
        Ok(shaken) => shaken,
        Err(_) => Err(Error::new(ErrorKind::TimedOut, "it has not proved in time who it is")),
    }
}

async fn read<const N: usize>(from: &mut (impl AsyncRead + Unpin)) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes).await?;
    Ok(bytes)
}

fn stranger() -> Error {
    Error::new(
        ErrorKind::PermissionDenied,
        "it does not know this node's cluster-bus-secret, and is not in cluster-bus-trusted",
    )
}

/// The seals of a link; there are none where no secret was asked for.
#[derive(Default)]
pub(super) struct Seals {
    /// The seal for outgoing data.
    pub(super) out: Option<Seal>,
    /// The seal for incoming data.
    pub(super) into: Option<Seal>,
    /// Bytes that have come without a seal while one was looked for.
    pub(super) first: Vec<u8>,
}

impl Seals {
    /// The seals of a link to the peer, if the peer has proved that it knows the secret.
    fn of(keys: &LinkKeys<'_>, [own, peer]: [End; 2], proof: &[u8]) -> Result<Seals> {
        if !keys.is_proven(peer, proof) {
            return Err(stranger());
        }
        Ok(Seals { out: Some(keys.seal(own)), into: Some(keys.seal(peer)), first: Vec::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn greeting(secret: &str, is_trusted: bool) -> Greeting {
        Greeting { secret: secret.as_bytes().to_vec(), is_trusted }
    }

    /// The two ends' views of a handshake.
    async fn shake(opens: Greeting, accepts: Greeting) -> (Result<Seals>, Result<Seals>) {
        let (one, other) = tokio::io::duplex(1 << 16);
        let (mut one_reads, mut one_writes) = tokio::io::split(one);
        let (mut other_reads, mut other_writes) = tokio::io::split(other);
        let opener = async move { opens.open(&mut one_reads, &mut one_writes).await };
        let accepter = async move { accepts.accept(&mut other_reads, &mut other_writes).await };
        tokio::join!(opener, accepter)
    }

    async fn sealed_link() -> [Seals; 2] {
        let (one, other) = shake(greeting("a secret", false), greeting("a secret", false)).await;
        [one.expect("it knows it"), other.expect("it knows it")]
    }

    #[tokio::test]
    async fn what_is_sealed_arrives_however_it_is_cut() {
        let [mut one, mut other] = sealed_link().await;
        let sent: Vec<u8> = (0..200_000_u32).map(|number| number as u8).collect();
        for (from, to) in [(&mut one.out, &mut other.into), (&mut other.out, &mut one.into)] {
            let (from, to) = (from.as_mut().expect("sealed"), to.as_mut().expect("sealed"));
            for portion in [1, 7, 4096, usize::MAX] {
                let sealed = from.close(&sent);
                let mut received = Vec::new();
                for piece in sealed.chunks(portion.min(sealed.len())) {
                    received.extend(to.open(piece).expect("it is what was sent"));
                }
                assert!(received == sent, "in pieces of {portion}");
            }
        }
    }

    #[tokio::test]
    async fn nothing_can_be_changed_repeated_left_out_or_sent_back() {
        type Forge = fn(&mut Seals, &mut Seals) -> Vec<u8>;
        let forgeries: [(&str, Forge); 4] = [
            ("changed", |one, _| {
                let mut record = one.out.as_mut().expect("sealed").close(b"DELSLOTS 7");
                record[5] ^= 1;
                record
            }),
            ("repeated", |one, other| {
                let record = one.out.as_mut().expect("sealed").close(b"a");
                other.into.as_mut().expect("sealed").open(&record).expect("it is new");
                record
            }),
            ("left out", |one, _| {
                let out = one.out.as_mut().expect("sealed");
                out.close(b"a");
                out.close(b"b")
            }),
            ("sent back", |_, other| other.out.as_mut().expect("sealed").close(b"a")),
        ];
        for (name, forge) in forgeries {
            let [mut one, mut other] = sealed_link().await;
            let record = forge(&mut one, &mut other);
            assert!(other.into.as_mut().expect("sealed").open(&record).is_err(), "{name}");
        }
    }

    #[tokio::test]
    async fn who_does_not_know_the_secret_is_refused() {
        let (one, other) = shake(greeting("a guess", false), greeting("a secret", false)).await;
        assert!(one.is_err());
        assert_eq!(other.err().expect("it is refused").kind(), ErrorKind::PermissionDenied);
    }

    #[tokio::test]
    async fn a_node_without_secret_is_served_if_it_is_trusted() {
        for is_trusted in [true, false] {
            let (mut peer, own) = tokio::io::duplex(1 << 10);
            peer.write_all(b"RCmb\0\0\x08\xb8").await.expect("it is read");
            let (mut reading, mut writing) = tokio::io::split(own);
            let accepted =
                greeting("a secret", is_trusted).accept(&mut reading, &mut writing).await;
            assert_eq!(accepted.is_ok(), is_trusted);
            assert!(
                accepted.is_err() || accepted.is_ok_and(|seals| seals.first.starts_with(b"RC"))
            );
        }
    }
}
