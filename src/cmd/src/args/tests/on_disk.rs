//! Tests of unreadable files, unusable directories and the files in config/.

use std::fs;
use std::path::{Path, PathBuf};

use placement_center::config::Config;

use super::load;
use placement_center::config::settings::{Effective, KEYS, Layers, Origin, Settings};

#[test]
fn unreadable_files_are_named() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let not_utf8 = directory.path().join("latin1.toml");
    fs::write(&not_utf8, b"cluster_name = \"caf\xe9\"").expect("the temporary file can be written");
    let table = [
        (directory.path().join("absent.toml"), "No such file"),
        (directory.path().to_owned(), "Is a directory"),
        (not_utf8, "is not UTF-8 text (byte 19)"),
        ("/dev/zero".into(), "is larger than 1048576 bytes"),
    ];
    for (path, expected) in table {
        let layers = Layers {
            file: Some(path.clone()),
            ..Layers::default()
        };
        let message = Effective::load(&layers)
            .expect_err("unreadable")
            .to_string();
        assert!(
            message.contains(expected) && message.contains(path.to_str().expect("UTF-8")),
            "{message}"
        );
    }
}

#[test]
fn directory_checks_leave_no_files() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let path = |name: &str| directory.path().join(name).display().to_string();
    fs::write(path("file"), "").expect("the temporary file can be written");
    let check = |data: &str, logs: &str| {
        let flags = [format!("--data-path={data}"), format!("--log-path={logs}")];
        load(&[&flags[0], &flags[1]], &[], None)
            .expect("the texts are valid")
            .check_paths()
    };
    let good = path("new/data");
    check(&good, &path("new/logs")).expect("both can be created");
    assert!(
        !Path::new(&path("new")).exists(),
        "the check must not create anything"
    );
    assert_eq!(fs::read_dir(directory.path()).expect("readable").count(), 1);

    let message = check(&path("file"), &good)
        .expect_err("a file is no directory")
        .to_string();
    assert!(
        message.starts_with("data_path = ") && message.contains("is not a directory"),
        "{message}"
    );
    let message = check(&path("file/below"), &good)
        .expect_err("nothing fits below a file")
        .to_string();
    assert!(
        message.starts_with("data_path = ") && message.contains("is not a directory"),
        "{message}"
    );
    let message = check(&good, "/proc/logs")
        .expect_err("procfs takes no files")
        .to_string();
    assert!(
        message.starts_with("log.log_path = ") && message.contains("cannot write in /proc"),
        "{message}"
    );
}

fn config_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../config")
}

fn load_file(path: &Path) -> Effective {
    let layers = Layers {
        file: Some(path.to_owned()),
        ..Layers::default()
    };
    Effective::load(&layers).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn the_reference_file_documents_every_key() {
    let path = config_dir().join("placement-center.toml");
    let effective = load_file(&path);
    let mut defaults = Settings::default();
    // The working directory has none, so the one beside the file is used.
    defaults.log.config = config_dir().join("log4rs.yaml");
    assert_eq!(
        effective.settings, defaults,
        "the reference file shows the defaults"
    );
    let text = fs::read_to_string(&path).expect("readable");
    for key in KEYS {
        // A derived default must be commented out there, or it would stop following the other key.
        let header = format!("\n[{}]\n", key.section());
        let commented = text
            .split_once(&header)
            .map_or(&*text, |(_, section)| section)
            .lines()
            .take_while(|line| !line.starts_with('['))
            .any(|line| line.starts_with(&format!("# {} = ", key.leaf())));
        let set = *effective.origin(key.name) != Origin::Default;
        assert!(set != commented, "{} in the reference file", key.name);
    }
}

#[test]
fn example_cluster_files_are_consistent() {
    let dir = config_dir().join("cluster");
    let nodes: Vec<Config> = (1..=3)
        .map(|id| load_file(&dir.join(format!("node{id}.toml"))).settings.node)
        .collect();
    let ports = [(8871, 8971, 8872), (8881, 8981, 8882), (8891, 8991, 8892)];
    for (node, (id, ports)) in nodes.iter().zip((1..).zip(ports)) {
        assert_eq!(node.node_id, id);
        assert_eq!((node.grpc_port, node.http_port, node.peer_port), ports);
        assert_eq!(node.nodes, nodes[0].nodes);
        assert_eq!(node.cluster_name, nodes[0].cluster_name);
        assert_eq!(node.nodes[&id], format!("127.0.0.1:{}", node.peer_port));
        assert_eq!(node.data_path, Path::new(&format!("./run/node{id}/data")));
        // Otherwise the default data directory would not be empty for a single node started in the same place.
        assert!(!node.data_path.starts_with(Config::default().data_path));
    }
    assert_eq!(nodes[0].nodes.len(), 3);
}

/// The complete member configurations in docs/guides/membership.md.
fn documented_configurations() -> Vec<String> {
    let path = config_dir().join("../docs/guides/membership.md");
    let manual = fs::read_to_string(path).expect("readable");
    let blocks = manual.split("```toml\n").skip(1);
    let blocks = blocks.filter_map(|rest| rest.split("```").next());
    let whole = blocks.filter(|block| block.contains("node_id = "));
    whole.map(ToOwned::to_owned).collect()
}

#[test]
fn documented_configurations_load() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let path = |name: &str| directory.path().join(name).display().to_string();
    fs::write(path("token"), "0123456789abcdef").expect("the temporary file can be written");
    let configurations = documented_configurations();
    for key in ["nodes = ", "join = "] {
        let is_given = |line: &str| line.trim_start().starts_with(key);
        let has = |text: &String| text.lines().any(is_given);
        assert!(configurations.iter().any(has), "none with {key}");
    }
    for text in configurations {
        let text = text
            .replace("/etc/placement-center/token", &path("token"))
            .replace("/var/lib/placement-center", &path("data"));
        load(&[], &[], Some(&text)).unwrap_or_else(|error| panic!("{error}:\n{text}"));
    }
}
