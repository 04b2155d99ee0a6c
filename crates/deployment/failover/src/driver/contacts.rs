//! Carries out the verdicts on other members. Tasks that own an outgoing connection follow the view by themselves.

use crate::driver::HaDriver;
use redoubt_engine::client::flag;
use redoubt_ha::NodeId;
use redoubt_ha::contact::{Contact, ContactFault, Severed};
use std::sync::Arc;

impl HaDriver {
    /// Closes the connections that the verdicts have ended since the last view.
    pub(crate) fn follow_contacts(&mut self) {
        let primary = self.node.agent().follows().map(|(primary, _)| self.node.contact(primary.node));
        self.context.server.replication.follow_contact(primary.unwrap_or_default().outgoing);
        let view = self.ha().view();
        if view.faulty_contacts == *self.node.faulty_contacts() {
            return;
        }
        self.shown.may_differ();
        for (&node, &contact) in self.node.faulty_contacts() {
            let before = view.contact(node);
            if contact.incoming > before.incoming {
                self.close_incoming(node, contact.incoming);
            }
            if contact.outgoing >= Severed::Streams && before.outgoing < Severed::Streams {
                self.ha().peers.close_idle(node);
                self.group.redial(node);
                self.log_fault(node, contact);
            }
        }
    }

    fn close_incoming(&self, node: NodeId, severed: Severed) {
        let server = &self.context.server;
        let syncing = server.replication.syncing_client(node);
        for id in self.ha().peers.logins().clients_of(node) {
            let Some(client) = server.clients.get(&id).map(|client| Arc::clone(&client)) else { continue };
            let ends_at = match client.has(flag::FORWARDED) {
                true => Severed::Forwarding,
                false if syncing == Some(id) => Severed::All,
                false => Severed::Streams,
            };
            if severed >= ends_at {
                server.kill(&client);
            }
        }
    }

    /// Logs a fault that only the network can have caused.
    fn log_fault(&self, node: NodeId, contact: Contact) {
        let port = match contact.fault {
            Some(ContactFault::Unheard) => "ha-port",
            Some(ContactFault::PortBlocked) => "client port",
            _ => return,
        };
        tracing::warn!(
            "{} is alive, but this node does not reach its {port}. Check the firewall, and any ha-announce-clients, ha-announce-peers, \
             replica-announce-ip or replica-announce-port that it has",
            self.name(node)
        );
    }
}
