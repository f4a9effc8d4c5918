//! A change of users must not lock the nodes out of each other.
//!
//! Replicas, the proxy port's links and slot migrations log in with `primaryuser` and
//! `primaryauth`. A change of that user shares both, with a password that works afterward.

use super::change::Draft;
use super::entry::Key;
use tessera_acl::DEFAULT;
use tessera_table::{Done, Fail};

const USER: &str = "masteruser";
const PASSWORD: &str = "masterauth";

/// Adds the login to a change that needs it. A change that names the login is taken as it is.
///
/// # Errors
/// If the login would stop working, and the command has no password that would work. Also if
/// the user would lose the full permissions that forwarding needs.
pub(super) fn preserve(draft: &mut Draft<'_>) -> Done {
    let login = [Key::directive(USER), Key::directive(PASSWORD)];
    let user = Key::User(user_name(draft));
    if !draft.writes.contains_key(&user) || login.iter().any(|it| draft.writes.contains_key(it)) {
        return Ok(());
    }
    draft.reads.extend(login.clone());
    for candidate in candidates(draft, &user) {
        draft.writes.extend(login.clone().into_iter().zip(candidate));
        if works(draft) {
            return keep_permissions(draft, &user);
        }
    }
    draft.writes.retain(|key, _| !login.contains(key));
    if works(&Draft::new(draft.engine)) {
        return Err(Fail::text(format!(
            "ERR The nodes log in to each other as {user}, and this change would lock them out. \
             Set primaryuser and primaryauth to another login first"
        )));
    }
    Ok(())
}

fn keep_permissions(draft: &Draft<'_>, user: &Key) -> Done {
    let is_unrestricted = |draft: &Draft<'_>| matches!(draft.user(&user_name(draft)), Ok(Some(user)) if user.is_unrestricted());
    if is_unrestricted(&Draft::new(draft.engine)) && !is_unrestricted(draft) {
        return Err(Fail::text(format!(
            "ERR The nodes log in to each other as {user}, and need all its permissions. Set \
             primaryuser and primaryauth to another login first"
        )));
    }
    Ok(())
}

/// The names and passwords to try, the best first; `None`: each node's own.
fn candidates(draft: &Draft<'_>, user: &Key) -> Vec<[Option<Vec<u8>>; 2]> {
    let name = draft.directive(USER);
    let present = [Some(name.clone()), Some(draft.directive(PASSWORD))];
    if draft.writes[user].is_none() {
        return vec![[None, None], present];
    }
    let mut all = vec![present];
    all.extend(draft.passwords.iter().map(|it| [Some(name.clone()), Some(it.clone())]));
    if name.is_empty() {
        all.push([Some(name), Some(Vec::new())]);
    }
    all
}

/// The user that nodes act as. They send no AUTH without a password.
fn user_name(draft: &Draft<'_>) -> Vec<u8> {
    let name = draft.directive(USER);
    if name.is_empty() || draft.directive(PASSWORD).is_empty() { DEFAULT.to_vec() } else { name }
}

fn works(draft: &Draft<'_>) -> bool {
    let Ok(Some(user)) = draft.user(&user_name(draft)) else { return false };
    let password = draft.directive(PASSWORD);
    // AUTH without a user name is an error if the default user needs no password.
    let is_needless =
        user.takes_any_password && !password.is_empty() && draft.directive(USER).is_empty();
    user.accepts(&password) && !is_needless
}
