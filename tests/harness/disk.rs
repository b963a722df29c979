//! An ext4 file system on a loop device, for simulating power loss: point-in-time disk images, and a shutdown that
//! discards unsynced data. Needs root and loop devices.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::binary;

/// Enough for a few seconds of load. Kept small because every image is a full copy.
const DISK_BYTES: u64 = 320 << 20;

/// Attempts to copy a disk that changes during the copy. Few, because the server is paused while client deadlines run.
const COPY_ATTEMPTS: usize = 3;

/// Python script that issues ext4's shutdown ioctl, without a journal flush, on the given mount. Rust would need unsafe
/// code, which is forbidden here.
const SHUTDOWN: &str = "
import fcntl, os, struct, sys
EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), EXT4_IOC_SHUTDOWN, struct.pack('I', NO_LOG_FLUSH))
";

/// A mounted ext4 on a loop file. Dropping it unmounts.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    mount: PathBuf,
    mounted: bool,
}

/// A frozen file system. Dropping it thaws it.
#[derive(Debug)]
pub struct Frozen(PathBuf);

impl Drop for Frozen {
    fn drop(&mut self) {
        let _ = run("fsfreeze", &["--unfreeze", &self.0.to_string_lossy()]);
    }
}

impl Disk {
    /// Creates and mounts a file system inside the given directory.
    pub fn format(dir: &Path) -> Result<Self> {
        Self::format_at(dir.join("disk.img"), dir.join("disk"), DISK_BYTES)
    }

    /// Creates a file system of `bytes` bytes in the file `image`, and mounts it.
    pub fn format_at(image: PathBuf, mount: PathBuf, bytes: u64) -> Result<Self> {
        File::create(&image)?
            .set_len(bytes)
            .context("make the loop file")?;
        let path = image.display().to_string();
        run(
            "mkfs.ext4",
            &[
                "-q",
                "-F",
                "-E",
                "lazy_itable_init=0,lazy_journal_init=0",
                &path,
            ],
        )?;
        Self::mount(image, mount)
    }

    /// Mounts an existing image.
    pub fn mount(image: PathBuf, mount: PathBuf) -> Result<Self> {
        fs::create_dir_all(&mount)?;
        let mut disk = Self {
            image,
            mount,
            mounted: false,
        };
        disk.attach()?;
        Ok(disk)
    }

    fn attach(&mut self) -> Result<()> {
        let image = self.image.display().to_string();
        let mount = self.mount.display().to_string();
        run("mount", &["-t", "ext4", "-o", "loop", &image, &mount])
            .context("mounting a test disk needs root and loop devices")?;
        self.mounted = true;
        Ok(())
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// Takes a point-in-time copy of the backing file. The writer should be paused; the copy is retried if the disk
    /// changed meanwhile. Returns false if it kept changing: resume the writer and try again later.
    pub fn image_to(&self, copy: &Path) -> Result<bool> {
        let (from, to) = (self.image.display().to_string(), copy.display().to_string());
        for _ in 0..COPY_ATTEMPTS {
            run("cp", &["--sparse=always", &from, &to])?;
            if run("cmp", &["-s", &from, &to]).is_ok() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Simulates a power cut: all further writes fail, and unsynced data is lost.
    pub fn cut_power(&self) -> Result<()> {
        let path = self.mount.display().to_string();
        run("python3", &["-c", SHUTDOWN, &path])
    }

    /// Blocks all writes until the returned guard is dropped.
    pub fn freeze(&self) -> Result<Frozen> {
        run("fsfreeze", &["--freeze", &self.mount.to_string_lossy()])?;
        Ok(Frozen(self.mount.clone()))
    }

    /// Unmounts and mounts again, as after a reboot.
    pub fn remount(&mut self) -> Result<()> {
        self.release()?;
        // A mount namespace that another test created meanwhile keeps the shut-down file system alive, and mounting
        // the same file would reuse it.
        let copy = self.image.with_extension("copy");
        fs::copy(&self.image, &copy).context("copy a disk")?;
        fs::rename(&copy, &self.image).context("replace a disk")?;
        self.attach()
    }

    /// Fills the disk, leaving `left` bytes free. A further call takes the space that was freed since.
    pub fn fill(&self, left: u64) -> Result<()> {
        let block = vec![1; 1 << 20];
        let mut ballast = File::options()
            .create(true)
            .append(true)
            .open(self.ballast())
            .context("fill a disk")?;
        let mut taken = ballast.metadata()?.len();
        let mut synced = taken;
        loop {
            match ballast.write(&block) {
                Ok(bytes) => taken += bytes as u64,
                // Recently deleted files free their space only after a sync.
                Err(error) if error.kind() == ErrorKind::StorageFull && taken > synced => {
                    ballast.sync_all().context("fill a disk")?;
                    synced = taken;
                }
                Err(error) if error.kind() == ErrorKind::StorageFull => break,
                Err(error) => return Err(error).context("fill a disk"),
            }
        }
        ballast.set_len(taken.saturating_sub(left))?;
        ballast.sync_all().context("fill a disk")
    }

    /// Frees the space taken by [`Disk::fill`].
    pub fn free_space(&self) -> Result<()> {
        fs::remove_file(self.ballast()).context("make room on a disk")
    }

    fn ballast(&self) -> PathBuf {
        self.mount.join("ballast")
    }

    /// Unmounts, which also releases the loop device.
    pub fn unmount(mut self) -> Result<()> {
        self.release()
    }

    fn release(&mut self) -> Result<()> {
        if self.mounted {
            run("umount", &[&self.mount.display().to_string()])?;
            self.mounted = false;
        }
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A lazy unmount works even while an exiting process still holds a file.
        if self.mounted && self.release().is_err() {
            let forced = run("umount", &["-l", &self.mount.display().to_string()]);
            if let Err(error) = forced {
                eprintln!("{} stays mounted: {error:#}", self.mount.display());
            }
        }
    }
}

fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output = Command::new(binary::require(program)?)
        .args(arguments)
        .output()
        .with_context(|| format!("run {program}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{program} {arguments:?}: {}",
        stderr.trim()
    );
    Ok(())
}
