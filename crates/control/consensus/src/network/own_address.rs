//! Decides the address that this node offers to the others, and whether one of them has reached it there
//! (docs/decisions/0058-own-address.md). No sockets, no clock.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// Time for which a node does not return to an address at which another has missed it.
const AVOIDED_FOR: Duration = Duration::from_secs(60);

/// The address of this node's port for nodes, as far as it is known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OwnAddress {
    /// The address that this node offers; `None` until it has a route to another.
    pub offered: Option<SocketAddr>,
    /// True if another node has completed a handshake there.
    pub is_reached: bool,
}

/// The way in which another node has reached this one.
#[derive(Debug, Clone, Copy)]
pub(super) enum Arrival {
    /// The caller has dialled this address.
    At(SocketAddr),
    /// The caller has dialled `found`, because nothing answered at `missed`.
    Instead { found: SocketAddr, missed: Option<SocketAddr> },
}

/// The state machine that finds this node's address.
#[derive(Debug, Default)]
pub(super) struct AddressSearch {
    listening: Vec<SocketAddr>,
    own: OwnAddress,
    /// False if the offered address leads here through address translation.
    is_of_machine: bool,
    /// True while the offer is that of the last run, and has not been compared with the routes.
    is_former: bool,
    missed: BTreeMap<SocketAddr, Instant>,
}

fn is_loopback(address: SocketAddr) -> bool {
    address.ip().is_loopback()
}

impl AddressSearch {
    pub(super) fn own(&self) -> OwnAddress {
        self.own
    }

    /// Begins anew with these sockets. The first offer is `former`, if the node still listens there.
    pub(super) fn listen(
        &mut self,
        listening: Vec<SocketAddr>,
        former: Option<SocketAddr>,
        has_ip: impl Fn(IpAddr) -> bool,
    ) {
        *self = AddressSearch { listening, is_of_machine: true, ..AddressSearch::default() };
        let former = former.filter(|at| self.listening_near(at.ip()) == Some(*at) && has_ip(at.ip()));
        let mut named = self.listening.iter().copied().filter(|at| !at.ip().is_unspecified());
        (self.own.offered, self.is_former) = (former.or_else(|| named.next()), former.is_some());
    }

    pub(super) fn is_former(&self) -> bool {
        self.is_former
    }

    /// Notes the source addresses of the routes to `ha-peers`. The address of the last run stays only if it is one of them, since the
    /// operator may have named another network.
    pub(super) fn follow_routes(&mut self, routes: &[IpAddr], has_ip: impl Fn(IpAddr) -> bool) {
        let Some(first) = routes.first().copied() else { return };
        let is_outdated = !first.is_loopback()
            && std::mem::take(&mut self.is_former)
            && self.own.offered.is_some_and(|at| !routes.contains(&at.ip()));
        match self.listening_near(first).filter(|near| is_outdated && near.ip() == first) {
            Some(near) => {
                (self.own, self.is_of_machine) = (OwnAddress { offered: Some(near), is_reached: false }, true)
            }
            None => self.connect(first, has_ip),
        }
    }

    /// Returns the address at which this node listens, for a peer that sees it at `local`.
    pub(super) fn listening_near(&self, local: IpAddr) -> Option<SocketAddr> {
        let covers = |at: &&SocketAddr| {
            at.ip() == local || (at.ip().is_unspecified() && at.is_ipv4() == local.is_ipv4())
        };
        let here = self.listening.iter().find(covers).map(|at| SocketAddr::new(local, at.port()));
        let named = self.listening.iter().copied().filter(|at| !at.ip().is_unspecified());
        here.or_else(|| named.min_by_key(|at| is_loopback(*at) != local.is_loopback()))
    }

    /// Returns the address for a peer that sees this node at `local`. Another machine gets neither a loopback address nor one that
    /// this machine has lost.
    pub(super) fn offer(&self, local: IpAddr, has_ip: impl Fn(IpAddr) -> bool) -> Option<SocketAddr> {
        let near = self.listening_near(local);
        let Some(offered) = self.own.offered else { return near };
        let is_useless = || is_loopback(offered) || (self.is_of_machine && !has_ip(offered.ip()));
        near.filter(|near| *near != offered && !is_loopback(*near) && is_useless()).or(Some(offered))
    }

    /// Notes that a peer sees this node at `local`, and takes the address that it is offered.
    pub(super) fn connect(&mut self, local: IpAddr, has_ip: impl Fn(IpAddr) -> bool) {
        let offered = self.offer(local, has_ip);
        if offered != self.own.offered {
            (self.own, self.is_of_machine) = (OwnAddress { offered, is_reached: false }, true);
        }
    }

    /// Notes that another node has reached this one. Returns false if the nodes have no address in common.
    pub(super) fn arrive(&mut self, now: Instant, arrival: Arrival, has_ip: impl Fn(IpAddr) -> bool) -> bool {
        let offered = self.own.offered;
        let may_move_to = |to: &SocketAddr| !is_loopback(*to) || offered.is_none_or(is_loopback);
        let reached = match arrival {
            Arrival::At(dialled) => offered.filter(|offered| *offered == dialled),
            Arrival::Instead { found, missed } if missed == offered && may_move_to(&found) => {
                self.missed.retain(|_, at| now - *at < AVOIDED_FOR);
                if self.own.is_reached && self.missed.contains_key(&found) {
                    return false;
                }
                self.missed.extend(missed.map(|missed| (missed, now)));
                Some(found)
            }
            Arrival::Instead { .. } => None,
        };
        if let Some(reached) = reached {
            self.is_of_machine =
                if offered == Some(reached) { self.is_of_machine } else { has_ip(reached.ip()) };
            self.own = OwnAddress { offered: Some(reached), is_reached: true };
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ip: &str) -> SocketAddr {
        SocketAddr::new(ip.parse().unwrap(), 16379)
    }

    /// The machine has the addresses of 10.0.0.0/8, and loopback.
    fn has_ip(ip: IpAddr) -> bool {
        ip.is_loopback() || ip.to_string().starts_with("10.")
    }

    fn search(listening: &[&str], former: Option<&str>) -> AddressSearch {
        let mut search = AddressSearch::default();
        search.listen(listening.iter().map(|ip| at(ip)).collect(), former.map(at), has_ip);
        search
    }

    fn own(ip: &str, is_reached: bool) -> OwnAddress {
        OwnAddress { offered: Some(at(ip)), is_reached }
    }

    fn instead(found: &str, missed: &str) -> Arrival {
        Arrival::Instead { found: at(found), missed: Some(at(missed)) }
    }

    #[test]
    fn a_start_proves_no_address() {
        assert_eq!(search(&["0.0.0.0"], None).own(), OwnAddress::default());
        assert_eq!(search(&["0.0.0.0"], Some("10.0.0.1")).own(), own("10.0.0.1", false));
        assert_eq!(search(&["0.0.0.0"], Some("192.0.2.1")).own(), OwnAddress::default());
        assert_eq!(search(&["10.0.0.2"], Some("10.0.0.1")).own(), own("10.0.0.2", false));
    }

    #[test]
    fn the_address_of_the_last_run_stays_only_on_a_network_of_the_peers() {
        for (routes, offered) in [
            (&["10.1.0.1", "10.2.0.1"][..], "10.2.0.1"),
            (&["10.1.0.1"], "10.1.0.1"),
            (&["127.0.0.1"], "10.2.0.1"),
        ] {
            let mut search = search(&["0.0.0.0"], Some("10.2.0.1"));
            search.follow_routes(&Vec::from_iter(routes.iter().map(|ip| at(ip).ip())), has_ip);
            assert_eq!(search.own(), own(offered, false));
        }
    }

    #[test]
    fn loopback_gives_way_to_another_machine_and_never_returns() {
        let (mut search, now) = (search(&["0.0.0.0"], Some("127.0.0.1")), Instant::now());
        search.arrive(now, Arrival::At(at("127.0.0.1")), has_ip);
        assert_eq!(search.own(), own("127.0.0.1", true));
        search.connect(at("10.0.0.1").ip(), has_ip);
        search.connect(at("127.0.1.1").ip(), has_ip);
        search.arrive(now, instead("127.0.1.1", "10.0.0.1"), has_ip);
        assert_eq!(search.own(), own("10.0.0.1", false));
    }

    #[test]
    fn only_a_family_with_a_socket_is_offered() {
        assert_eq!(search(&["0.0.0.0"], None).offer(at("fd00::1").ip(), has_ip), None);
        assert_eq!(search(&["0.0.0.0", "::"], None).offer(at("fd00::1").ip(), has_ip), Some(at("fd00::1")));
    }

    #[test]
    fn a_lost_address_is_replaced_and_a_translated_one_stays() {
        let mut search = search(&["0.0.0.0"], Some("10.0.0.1"));
        search.connect(at("10.0.0.2").ip(), has_ip);
        assert_eq!(search.own(), own("10.0.0.1", false));
        search.connect(at("10.0.0.2").ip(), |ip| ip != at("10.0.0.1").ip());
        assert_eq!(search.own(), own("10.0.0.2", false));
        search.arrive(Instant::now(), Arrival::At(at("192.0.2.1")), has_ip);
        assert_eq!(search.own(), own("10.0.0.2", false), "that may be a balancer");
        search.arrive(Instant::now(), instead("192.0.2.1", "10.0.0.2"), has_ip);
        search.connect(at("10.0.0.2").ip(), has_ip);
        assert_eq!(search.own(), own("192.0.2.1", true));
    }

    #[test]
    fn nodes_without_a_common_address_do_not_move_it_back_and_forth() {
        let (mut search, now) = (search(&["0.0.0.0"], Some("10.0.0.1")), Instant::now());
        assert!(search.arrive(now, instead("10.1.0.1", "10.0.0.1"), has_ip));
        assert!(search.arrive(now, instead("10.2.0.1", "10.0.0.1"), has_ip), "that is outdated");
        assert!(!search.arrive(now, instead("10.0.0.1", "10.1.0.1"), has_ip));
        assert_eq!(search.own(), own("10.1.0.1", true));
        assert!(search.arrive(now + AVOIDED_FOR, instead("10.0.0.1", "10.1.0.1"), has_ip));
        assert_eq!(search.own(), own("10.0.0.1", true));
    }
}
