//! `placement-ctl data-format`: shows the data format of each member, and raises it.

use clap::Subcommand;
use rest_types::members::DataFormat;
use rest_types::status::MemberStatus;
use serde::Serialize;

use super::Error;
use super::http::Client;
use super::output::{Output, table};
use super::prompt::confirmed;
use crate::http::response::Response;
use crate::status::members::Cluster;
use crate::tables::dash;

pub const EXAMPLES: &str = "\
Examples:
  placement-ctl data-format show
  placement-ctl data-format raise 5";

/// Subcommands of `data-format`.
#[derive(Debug, Subcommand)]
pub enum DataFormatCommand {
    /// Show the format of each member's data directory, which decides how far it can be rolled back
    #[command(after_help = "Example:\n  placement-ctl data-format show")]
    Show,
    /// Raise the format of all members, which shuts older versions out for good
    #[command(after_help = "Example:\n  placement-ctl data-format raise 5")]
    Raise {
        /// The new format
        #[arg(value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(1..))]
        number: u8,
    },
}

#[derive(Debug, Serialize)]
struct Formats {
    members: Vec<MemberFormat>,
}

/// The format and version are unknown for a member that does not respond.
#[derive(Debug, Serialize)]
struct MemberFormat {
    id: u64,
    version: Option<String>,
    format: Option<u8>,
    error: Option<String>,
}

impl MemberFormat {
    fn of(report: MemberStatus) -> MemberFormat {
        let format = report.status.as_ref().and_then(|status| status.data_format);
        MemberFormat {
            id: report.member.id,
            format,
            version: report.status.map(|status| status.version),
            error: report.error,
        }
    }

    fn row(&self) -> Vec<String> {
        vec![
            self.id.to_string(),
            self.version.clone().unwrap_or_else(dash),
            self.format.map_or_else(dash, |format| format.to_string()),
            self.error.clone().unwrap_or_default(),
        ]
    }
}

/// Runs a `data-format` subcommand.
pub fn run(client: &Client, output: &Output, command: &DataFormatCommand) -> Result<(), Error> {
    match *command {
        DataFormatCommand::Show => {
            let cluster: Cluster = client.get("/v1/status?all=true")?;
            let members = cluster.members.into_iter().map(MemberFormat::of).collect();
            Ok(output.print(&Formats { members }, |formats| {
                let rows = formats.members.iter().map(MemberFormat::row);
                table(&["ID", "VERSION", "FORMAT", "ERROR"], rows)
            })?)
        }
        DataFormatCommand::Raise { number } => {
            let question = format!(
                "No member can go back to a version that does not read format {number}. Raise the format?"
            );
            if !confirmed(output, &question)? {
                return Err(Error::Declined("the data format is unchanged"));
            }
            let body = DataFormat { format: number };
            let raised: Response<DataFormat> = client.put("/v1/data-format", &body)?;
            Ok(output.message(&raised, &format!("the data format is {}", raised.format))?)
        }
    }
}
