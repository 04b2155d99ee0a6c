//! Keys all over a cluster, to be found again wherever their slots go.

use crate::TestReply;
use crate::deployment::TestDeployment;
use crate::wait::until;

/// Keys of each tag.
const KEYS: usize = 100;

/// Keys of thirty slots all over the cluster, with a value each.
pub struct SpreadKeys(Vec<(String, i64)>);

impl SpreadKeys {
    /// Writes the keys to the cluster.
    ///
    /// # Panics
    /// When one is refused.
    pub fn write(cluster: &TestDeployment) -> SpreadKeys {
        let slot = |tag: String| {
            let slot = cluster.nodes[0].client().call(&["CLUSTER", "KEYSLOT", &tag]).int();
            (tag, slot)
        };
        let filling = SpreadKeys((0..30).map(|number| slot(format!("{{tag{number}}}"))).collect());
        for (tag, slot) in &filling.0 {
            let mut client = cluster.nodes[cluster.primary_of(*slot)].client();
            for number in 0..KEYS {
                let set = client.call(&["SET", &format!("{tag}{number}"), &format!("{number}")]);
                assert_eq!(set.text(), "OK");
            }
        }
        filling
    }

    /// Every key is where its slot is, and nowhere else.
    ///
    /// # Panics
    /// When one is not.
    pub fn check(&self, cluster: &TestDeployment) {
        for (tag, slot) in &self.0 {
            let names: Vec<String> = (0..KEYS).map(|number| format!("{tag}{number}")).collect();
            let mut words = vec!["MGET"];
            words.extend(names.iter().map(String::as_str));
            // A cluster that rebalances may move the slot just now.
            let mut values = TestReply::Nil;
            until("the slot stays where it is asked for", || {
                values = cluster.nodes[cluster.primary_of(*slot)].client().call(&words);
                !matches!(&values, TestReply::Error(text) if text.starts_with("MOVED"))
            });
            let expected: Vec<String> = (0..KEYS).map(|number| number.to_string()).collect();
            assert_eq!(
                values.list().iter().map(TestReply::text).collect::<Vec<_>>(),
                expected,
                "slot {slot}"
            );
        }
        let leaders = cluster.leaders();
        let held = |slot: i64| {
            let question = format!("CLUSTER COUNTKEYSINSLOT {slot}");
            leaders.iter().map(|node| cluster.nodes[*node].client().line(&question).int()).sum::<i64>()
        };
        until("no key is in two shards", || self.0.iter().all(|(_, slot)| held(*slot) == KEYS as i64));
    }
}
