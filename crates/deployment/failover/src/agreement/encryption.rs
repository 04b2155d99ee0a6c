//! Makes the use of TLS between nodes an agreed fact. Otherwise a node that comes with other files would copy the data in clear text.

use redoubt_agreement::{AgreedItem, AgreementChange, NodeLines, Reconciliation};
use redoubt_config::TlsValues;

/// Proposes the settings by which this node encrypts, unless the nodes have agreed on them. Later commands and edits change them like any other.
pub(super) fn agree_if_used(tls: &TlsValues, lines: &NodeLines, decided: &mut Reconciliation) {
    // Without a line, CONFIG SET has switched this node over before the settings were agreed ones.
    for (name, is_on) in
        [("tls-cluster", tls.nodes && !tls.replication), ("tls-replication", tls.replication)]
    {
        let item = AgreedItem::Setting(name.into());
        let has_line = lines.configuration.lines.get(&item).is_some_and(|line| line.value == "yes");
        if (is_on || (has_line && tls.nodes)) && !decided.next.values.contains_key(&item) {
            decided.next.values.insert(item.clone(), "yes".into());
            decided.proposals.push(AgreementChange::Set(item, "yes".into()));
        }
    }
}
