//! Users' logging configurations name the server's modules below `placement_center`, whichever crate holds them.

use log::{Log, Metadata, Record};

pub(super) struct Renaming<L>(pub(super) L);

fn renamed(target: &str) -> Option<String> {
    match target.split_once("::")? {
        ("data_path" | "control_plane", module) => Some(format!("placement_center::{module}")),
        ("fleet", module) => Some(format!("placement_center::placement::{module}")),
        _ => None,
    }
}

impl<L: Log> Log for Renaming<L> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        renamed(metadata.target()).is_some() || self.0.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        let Some(target) = renamed(record.target()) else {
            return self.0.log(record);
        };
        let mut copy = Record::builder();
        copy.target(&target).module_path(Some(&target));
        copy.file(record.file()).line(record.line());
        self.0
            .log(&copy.level(record.level()).args(*record.args()).build());
    }

    fn flush(&self) {
        self.0.flush();
    }
}
