//! Reads `cluster_token_file`. The node validates the token.

use crate::{ClusterToken, Invalid};

use super::{Effective, Error, encoding};

/// Bounds the read, in case of a path such as /dev/zero.
const FILE_BYTES_MAX: u64 = 4096;
/// Stands for no token beside a real one, so that members can take their first token one at a time.
const NONE: &str = "none";

impl Effective {
    /// Reads the token from its file, when there is one.
    pub(super) fn read_token_file(&mut self) -> Result<(), Error> {
        let Some(path) = self.settings.cluster_token_file.clone() else {
            return Ok(());
        };
        let invalid = |allowed: String| {
            self.located(Invalid {
                key: "cluster_token_file",
                value: format!("{:?}", path.display().to_string()),
                allowed,
            })
        };
        if self.settings.node.cluster_token.is_set() {
            return Err(invalid(
                "cluster_token is set too: give one of them".to_owned(),
            ));
        }
        let read = encoding::read(&path, FILE_BYTES_MAX);
        // The error never includes the file's contents.
        let text = read.map_err(|error| invalid(format!("cannot read it: {error}")))?;
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let tokens: Result<Vec<_>, _> = lines
            .map(|line| ClusterToken::new(if line == NONE { "" } else { line }))
            .collect();
        let tokens = tokens
            .map_err(|allowed| invalid(format!("it does not contain a valid token: {allowed}")))?;
        self.settings.node.cluster_token = match &tokens[..] {
            [] => return Err(invalid("it is empty".to_owned())),
            [token] if token.is_set() => token.clone(),
            [token, alternative] if token != alternative => {
                token.clone().also_accepting(alternative.clone())
            }
            _ => {
                return Err(invalid(
                    "it does not contain a valid token: expected one, or two different ones"
                        .to_owned(),
                ));
            }
        };
        Ok(())
    }
}
