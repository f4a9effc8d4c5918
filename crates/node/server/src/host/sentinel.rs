//! The commands of the Sentinel role, on their way to its thread.

use super::ServerHost;
use tessera_engine::SentinelHost;
use tessera_resp::Value;

impl SentinelHost for ServerHost {
    fn sentinel(&self, user: &[u8], words: Vec<Vec<u8>>) -> Value {
        let server = self.server();
        let reply = server.sentinel.get().and_then(|sentinel| sentinel.ask(user, words));
        reply.unwrap_or_else(|| Value::error("ERR The Sentinel does not run"))
    }
}
