//! Files of users: refused with all faults, or written back as a file that makes the same users.

use crate::Vary;
use std::sync::LazyLock;
use tessera_acl::Users;
use tessera_config::Config;

static VALID: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    [
        "user default on nopass ~* &* +@all\nuser app on >p ~app:* %R~all:* -@all +get +@hash\n",
        "user a off resetpass (+get ~a*) (%RW~b* &c.* +@all -@dangerous)\n\n  user b +select|0\r\n",
        "user c on #ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb allkeys\n",
        "# a comment\nuser e db=0,2 +@array (resetdbs -json.get) (alldbs)\n",
        "user d +config|get -config +client -client|kill resetchannels &d reset skip-sanitize-payload",
    ]
    .map(|text| text.as_bytes().to_vec())
    .to_vec()
});

/// Texts of ACL files.
pub fn acl_files(bytes: &[u8]) {
    tessera_commands::install();
    let input = Vary::new(bytes).input(&VALID);
    let config = Config::default();
    let Ok(users) = Users::of_file("x", &input, &config) else { return };
    let lines = users.lines();
    let text = lines.join(&b'\n');
    let again = Users::of_file("x", &text, &config);
    let shown = String::from_utf8_lossy(&text).into_owned();
    assert_eq!(again.unwrap_or_else(|faults| panic!("{faults}\n{shown}")).lines(), lines);
}
