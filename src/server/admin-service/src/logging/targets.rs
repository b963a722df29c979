//! Users' logging configurations name the server's modules below `placement_center`, whichever crate holds them.
//! Every message passes here, and is also kept from forging a line.

use host::log_text::OneEntry;
use log::{Log, Metadata, Record};

pub(super) struct Renaming<L>(pub(super) L);

fn renamed(target: &str) -> Option<String> {
    match target.split_once("::")? {
        ("frontend" | "admin_service", module) => Some(format!("placement_center::{module}")),
        ("placement_service", module) => Some(format!("placement_center::placement::{module}")),
        ("state_machine", module) => Some(format!("state::{module}")),
        _ => None,
    }
}

impl<L: Log> Log for Renaming<L> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        renamed(metadata.target()).is_some() || self.0.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        let renamed = renamed(record.target());
        let mut copy = Record::builder();
        copy.target(renamed.as_deref().unwrap_or(record.target()));
        copy.module_path(renamed.as_deref().or(record.module_path()));
        copy.file(record.file())
            .line(record.line())
            .level(record.level());
        self.0.log(
            &copy
                .args(format_args!("{}", OneEntry(record.args())))
                .build(),
        );
    }

    fn flush(&self) {
        self.0.flush();
    }
}
