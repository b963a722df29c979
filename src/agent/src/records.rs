//! The shards that the program was told about, one file each in the data directory. After a restart they say which
//! shards to stop, and which replicas may have to be dropped.

use crate::assignment::ShardName;
use crate::error::{Error, Failure};
use placement_client::cluster::ShardId;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use tokio::sync::Semaphore;

/// Writes in progress. Each takes a blocking thread, which are also needed to start processes.
static WRITES: Semaphore = Semaphore::const_new(16);

/// One shard. A group that is deleted and created again has the same name and another id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub name: ShardName,
    pub group_id: u32,
    /// Whether the program keeps data for it.
    pub is_replicated: bool,
    /// The program had the data before the center knew of it, and no other replica has been in sync since.
    #[serde(default)]
    pub is_only_copy: bool,
}

impl Record {
    fn file_name(&self) -> String {
        format!("{}-{}.json", self.group_id, self.name.number)
    }

    pub fn id(&self) -> ShardId {
        ShardId {
            group: self.group_id,
            number: self.name.number,
        }
    }
}

/// The directory of the records.
#[derive(Clone, Debug)]
pub struct Records(PathBuf);

impl Records {
    /// Creates the directory, and the data directory, if needed. An empty data directory is given to `user`.
    pub fn open(data: &Path, user: Option<&str>) -> Result<Records, Error> {
        let path = data.join("placement-shards");
        let create = || {
            fs::create_dir_all(data)?;
            if let Some(user) = user.map(crate::process::find_user).transpose()?
                && fs::read_dir(data)?.next().is_none()
            {
                std::os::unix::fs::chown(data, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
            }
            fs::create_dir_all(&path)
        };
        create().map_err(|error| Error::file(data, error))?;
        Ok(Records(path))
    }

    /// Reads all records.
    pub fn list(&self) -> Result<Vec<Record>, Error> {
        let mut records = Vec::new();
        for entry in fs::read_dir(&self.0).map_err(|error| Error::file(&self.0, error))? {
            let path = entry.map_err(|error| Error::file(&self.0, error))?.path();
            if path.extension().is_some_and(|it| it == "json") {
                let bytes = fs::read(&path).map_err(|error| Error::file(&path, error))?;
                let record = serde_json::from_slice(&bytes);
                records.push(record.map_err(|it| Error::file(&path, format!("corrupt: {it}")))?);
            }
        }
        Ok(records)
    }

    /// Stores a record atomically and durably.
    pub async fn add(&self, record: &Record) -> Result<(), Failure> {
        let content = record.clone();
        self.change(record.file_name(), move |path| {
            let temporary = path.with_extension("new");
            let mut file = File::create(&temporary)?;
            file.write_all(&serde_json::to_vec(&content)?)?;
            file.sync_all()?;
            fs::rename(temporary, path)
        })
        .await
    }

    /// Removes a record durably.
    pub async fn remove(&self, record: &Record) -> Result<(), Failure> {
        self.change(record.file_name(), |path| fs::remove_file(path))
            .await
    }

    /// Notes that the program has reported this position for a replica that was just dropped.
    pub async fn mark_empty(&self, position: u64) -> Result<(), Failure> {
        self.change(format!("{position}.empty"), |path| {
            File::create(path).map(drop)
        })
        .await
    }

    /// See [`Records::mark_empty`].
    pub fn is_marked_empty(&self, position: u64) -> bool {
        self.empty_mark(position).exists()
    }

    /// The file that [`Records::mark_empty`] creates. An operator may create it too.
    pub fn empty_mark(&self, position: u64) -> PathBuf {
        self.0.join(format!("{position}.empty"))
    }

    async fn change(
        &self,
        name: String,
        change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Failure> {
        let directory = self.0.clone();
        let path = directory.join(name);
        let _permit = WRITES.acquire().await;
        let writing = tokio::task::spawn_blocking(move || {
            change(&path)?;
            File::open(directory)?.sync_all()
        });
        let result = writing.await.unwrap_or_else(|error| Err(error.into()));
        result.map_err(|error| Failure(format!("cannot write to {}: {error}", self.0.display())))
    }
}
