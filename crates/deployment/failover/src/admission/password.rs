//! The passwords that admit a new node. No I/O.

use crate::admission::key::hex;
use redoubt_acl::User;
use redoubt_config::Values;
use sha2::{Digest, Sha256};

/// Most passwords of the default user that admit a node. Each takes milliseconds to prepare.
const PASSWORDS_MAX: usize = 4;

/// Returns the passwords that this node offers and accepts on the port of the nodes.
///
/// That is `masterauth`, or else `requirepass`. If ACL rules have given the default user other passwords than `requirepass`,
/// those are the present ones. Only their digests are known then, so a node that is no member yet also offers a digest.
pub(crate) fn passwords(values: &Values, default_user: &User, is_member: bool) -> Vec<String> {
    let password = &values.replication.masterauth;
    let (digest, digests) = (hex(&Sha256::digest(password)), default_user.passwords());
    if *password == values.requirepass && !digests.is_empty() && !digests.contains(&digest) {
        return digests.into_iter().take(PASSWORDS_MAX).collect();
    }
    let offered = (!is_member && !password.is_empty()).then_some(digest);
    std::iter::once(password.clone()).chain(offered).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_acl::Users;
    use redoubt_config::Config;

    /// Returns the passwords of a node with `requirepass` and `masterauth`, whose default user has got these rules since.
    fn of((requirepass, masterauth): (&str, &str), rules: &[&str], is_member: bool) -> Vec<String> {
        let settings = [("ha-enabled", "yes"), ("requirepass", requirepass), ("masterauth", masterauth)];
        let config =
            settings.iter().fold(Config::new(), |config, (name, value)| config.with(name, value).unwrap());
        let mut user = User::clone(Users::new(requirepass).default_user());
        rules.iter().for_each(|rule| user.apply(rule.as_bytes()).unwrap());
        passwords(&config.values(), &user, is_member)
    }

    fn admits(member: &[String], (requirepass, masterauth): (&str, &str)) -> bool {
        of((requirepass, masterauth), &[], false).iter().any(|offered| member.contains(offered))
    }

    #[test]
    fn masterauth_goes_before_requirepass() {
        assert_eq!(of(("", ""), &[], true), [""]);
        assert_eq!(of(("clients", ""), &[], true), ["clients"]);
        assert_eq!(of(("clients", "nodes"), &["resetpass", ">other"], true), ["nodes"]);
        for rule in ["off", "nopass", "resetpass", ">second"] {
            assert_eq!(of(("same", "same"), &[rule], true), ["same"], "{rule}");
        }
    }

    #[test]
    fn a_password_that_acl_rules_have_replaced_admits_no_node() {
        for former in [("", ""), ("old", ""), ("old", "old")] {
            let member = of(former, &["resetpass", ">new"], true);
            assert!(!admits(&member, former), "{former:?}");
            assert!(admits(&member, ("new", "")) && admits(&member, ("", "new")));
        }
    }
}
