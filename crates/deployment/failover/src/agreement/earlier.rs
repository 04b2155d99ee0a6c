//! The lines that the records of df047ffd and bfea3006 tell of. They count for each item until a line of it is known.

use super::records::{self, USERS_READ};
use redoubt_agreement::{ABSENT, AgreedItem, Agreement, KnownLine, LineSource, NodeLines, passwords};
use redoubt_ha::topology::Topology;
use std::path::Path;

/// The record of the saved lines that an edit of the users file has outdated, and of that file's lines whose users were deleted.
pub(crate) const ACL_OUTDATED: &str = "acl-outdated";

fn add(known: &mut Agreement, item: &AgreedItem, (version, source, id): (u64, LineSource, &str)) {
    known.lines.entry(item.clone()).or_default().insert(KnownLine {
        version,
        source,
        saver: 0,
        id: id.into(),
    });
}

/// Returns the lines that the files in a server's folder tell of.
pub(super) fn of_folder(dir: &Path, files: &NodeLines) -> Agreement {
    let (mut known, listed) =
        (Agreement::default(), records::read(&dir.join(USERS_READ)).unwrap_or_default());
    for (name, outdated) in records::read(&dir.join(ACL_OUTDATED)).unwrap_or_default() {
        let later = match listed.get(&name) {
            Some(id) if *id == outdated => (1, LineSource::Saved, ABSENT),
            id => (1, LineSource::UsersFile, id.map_or(ABSENT, |id| id)),
        };
        let item = AgreedItem::User(name);
        add(&mut known, &item, later);
        // Any other line in the configuration was written after that.
        if let Some(line) = files.configuration.lines.get(&item).filter(|line| !line.has_id(&outdated)) {
            add(&mut known, &item, (2, LineSource::Saved, &line.id));
        }
    }
    if let (Some(present), former) = records::passwords(&dir.join(records::PASSWORDS_READ))
        && !former.is_empty()
    {
        let (item, default) = (AgreedItem::requirepass(), AgreedItem::default_user());
        former.iter().for_each(|id| add(&mut known, &item, (0, LineSource::PasswordFile, id)));
        add(&mut known, &item, (1, LineSource::PasswordFile, &present));
        let is_later = |rules: &str| passwords::of(rules).iter().all(|password| !former.contains(password));
        if let Some(line) = files
            .configuration
            .lines
            .get(&default)
            .filter(|line| is_later(&line.value) && !known.lines.contains_key(&default))
        {
            add(&mut known, &default, (2, LineSource::Saved, &line.id));
        }
    }
    known.lines.extend(records::known_lines(dir).lines);
    known
}

/// Adds the lines of the users file that nodes of those releases have told their deployment of. Those of bfea3006 have only told names.
pub(super) fn add_told(topology: &Topology, files: &mut NodeLines) {
    for (name, id) in records::parse(topology.file_users.iter().map(String::as_str)) {
        let item = AgreedItem::User(name);
        let own = files
            .users_file
            .as_ref()
            .and_then(|file| file.lines.get(&item))
            .map_or("unknown", |line| &line.id);
        let id = if id.is_empty() { own.to_owned() } else { id };
        add(&mut files.earlier, &item, (0, LineSource::UsersFile, &id));
    }
}
