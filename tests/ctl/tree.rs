//! Walks the command tree of `placement-ctl` against a real member: verbs, exit codes and questions.

use std::process::{Command, Output};

use anyhow::Result;
use harness::fleet::Fleet;
use harness::{Server, binary};
use serde_json::{Value, json};

use super::process::{run, run_with_input, text};

struct Ctl(Server);

impl Ctl {
    fn line(&self, words: &str) -> String {
        let (program, home) = (binary::placement_ctl().unwrap(), self.0.dir());
        let (grpc, http) = (self.0.endpoint(), self.0.http_endpoint());
        format!(
            "env -i HOME={home:?} {program:?} --endpoints {grpc} --http-endpoint {http} {words}"
        )
    }

    fn run(&self, words: &str) -> Output {
        run(Command::new("sh").args(["-c", &self.line(words)]))
    }

    #[track_caller]
    fn ok(&self, words: &str) -> String {
        let output = self.run(words);
        assert!(output.status.success(), "{words}: {output:?}");
        text(&output.stdout).to_owned()
    }

    fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("-o json {words}"))).unwrap()
    }

    fn on_terminal(&self, words: &str, reply: &str) -> Output {
        run_with_input(
            Command::new("script").args(["-qec", &self.line(words), "/dev/null"]),
            reply.as_bytes(),
        )
    }

    #[track_caller]
    fn says(&self, words: &str, code: i32, part: &str) {
        let output = self.run(words);
        let printed = [text(&output.stdout), text(&output.stderr)].concat();
        assert!(
            output.status.code() == Some(code) && printed.contains(part),
            "{words}: {output:?}"
        );
    }

    fn restricted() -> Result<Ctl> {
        let ctl = Ctl(Server::center()?);
        let script =
            b"user add root --new-password-file -\nsecret\nuser grant root root\naccess restrict\n";
        assert!(ctl.script(script).status.success());
        Ok(ctl)
    }

    fn script(&self, lines: &[u8]) -> Output {
        run_with_input(Command::new("sh").args(["-c", &self.line("shell")]), lines)
    }

    fn has(&self, words: &str) -> bool {
        self.run(&format!("{words} --help")).status.success()
    }

    /// The commands that the help lists and that have this verb.
    fn nouns_with(&self, verb: &str) -> Vec<String> {
        let help = self.ok("--help");
        let lines = help
            .lines()
            .skip_while(|it| *it != "Commands:")
            .skip(1)
            .take_while(|it| !it.is_empty());
        let nouns = lines.filter_map(|it| it.split_whitespace().next());
        let has_verb = |noun: &&str| {
            self.run(&format!("help {noun} {verb}")).status.success()
                && self.has(&format!("{noun} {verb}"))
        };
        nouns.filter(has_verb).map(str::to_owned).collect()
    }

    async fn with_brokers() -> Result<(Ctl, Fleet)> {
        let options = harness::Options {
            config: "[placement]\nlease_ms = 60000\n".to_owned(),
            ..Default::default()
        };
        let ctl = Ctl(Server::start(harness::Kind::Center, options)?);
        assert_eq!(ctl.json("cluster health --check")["members"], 1);
        let mut fleet = Fleet::new(vec![ctl.0.url()]);
        for node in 1..=3 {
            fleet.start(node, 1).await?;
        }
        ctl.ok("group add orders --shards 7");
        Ok((ctl, fleet))
    }
}

#[test]
fn script_may_end_with_a_value() -> Result<()> {
    let ctl = Ctl(Server::center()?);
    for value in ["two\nlines", "{\"a\": 1}", "user = ann"] {
        let output = ctl.script(format!("kv put x -\n{value}").as_bytes());
        assert!(output.status.success(), "{output:?}");
        assert_eq!(ctl.ok("kv get x"), value);
    }
    Ok(())
}

#[test]
fn opening_access_asks_on_a_terminal() -> Result<()> {
    let (ctl, open) = (Ctl::restricted()?, "--user root:secret access open");
    assert_eq!(ctl.on_terminal(open, "n\n").status.code(), Some(2));
    ctl.says("kv ls", 1, "requires a login");
    ctl.says(open, 0, "access is open");
    Ok(())
}

#[test]
fn doctor_says_how_to_log_in() -> Result<()> {
    let ctl = Ctl::restricted()?;
    ctl.says("doctor", 1, "members: log in");
    ctl.says("--user root:wrong doctor", 1, "members: log in");
    Ok(())
}

#[test]
fn script_is_not_read_as_a_value() -> Result<()> {
    let ctl = Ctl(Server::center()?);
    for line in ["kv put x -", "kv create x -", "api put /v1/kv/x --data -"] {
        let output = ctl.script(format!("{line}\nkv put y 1\n").as_bytes());
        assert!(
            output.status.code() == Some(2) && text(&output.stderr).contains("rest of the script"),
            "{output:?}"
        );
    }
    assert_eq!(ctl.ok("kv ls --no-headers"), "");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ambiguous_settings_are_not_taken_silently() -> Result<()> {
    let (ctl, _fleet) = Ctl::with_brokers().await?;
    ctl.says("broker labels 1 a=1,b=2", 2, "with spaces");
    ctl.says("broker labels 1 a=1 a=2", 2, "twice");
    ctl.says("broker config a=1,b=2", 0, "with spaces");
    ctl.says("broker config a=3 --remove a", 2, "twice");
    ctl.says("cluster limits --replace-after 0", 2, "unit");
    ctl.says("cluster limits --replace-after 0s", 0, "warning");
    ctl.says("cluster limits --total 5", 0, "total");
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn verbs_are_the_same_under_every_noun_and_a_missing_object_exits_with_3() -> Result<()> {
        let (ctl, _fleet) = Ctl::with_brokers().await?;
        let [lists, creates, deletes] =
            ["list", "create", "delete"].map(|verb| ctl.nouns_with(verb));
        for (nouns, synonym) in [
            (&lists, "ls"),
            (&creates, "add"),
            (&deletes, "remove"),
            (&deletes, "rm"),
        ] {
            assert!(nouns.len() > 8, "{nouns:?}");
            assert_eq!(*nouns, ctl.nouns_with(synonym), "{synonym}");
        }
        // Alarms have no names.
        for noun in lists.iter().filter(|it| *it != "alarm") {
            ctl.ok(&format!("{noun} ls"));
            let missing = match noun.as_str() {
                "shard" => "orders/99",
                "consumer" => "orders 99",
                _ => "99",
            };
            for verb in ["show"]
                .into_iter()
                .chain(deletes.contains(noun).then_some("rm"))
            {
                let output = ctl.run(&format!("{noun} {verb} {missing}"));
                assert_eq!(output.status.code(), Some(3), "{noun} {verb}: {output:?}");
            }
        }
        for line in [
            "local stop --member 9",
            "local status --member 9",
            "lease renew 99",
            "kv put a b --lease 99",
            "locate none key",
            "broker config --broker 99",
        ] {
            assert_eq!(ctl.run(line).status.code(), Some(3), "{line}");
        }
        assert_eq!(ctl.ok("node list --no-headers").lines().count(), 3);
        assert_eq!(ctl.ok("alarm list --no-headers"), "");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn topic_and_partition_are_aliases_also_in_completions() -> Result<()> {
        let (ctl, _fleet) = Ctl::with_brokers().await?;
        ctl.ok("topic create payments --shards 2");
        assert!(ctl.ok("group list").contains("payments"));
        assert!(ctl.ok("partition list").contains("payments/1"));
        ctl.ok("topic create refunds --partitions 1");
        ctl.ok("topic alter refunds --partitions 2");
        assert!(ctl.ok("topic describe refunds").contains("refunds"));
        let listed = ctl.ok("partition list --topic refunds");
        assert!(listed.contains("refunds/1") && !listed.contains("payments"));

        // Bash passes the program, the word at the cursor, and the word before it.
        let script = ctl.ok("completion bash");
        for (words, expected) in [
            ("top", "topic"),
            ("part", "partition"),
            ("group cre", "create"),
            ("topic cre", "create"),
            ("partition expl", "explain"),
        ] {
            let input = format!(
                r#"{script}
            COMP_WORDS=(placement-ctl {words})
            COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
            _placement__ctl placement-ctl "${{COMP_WORDS[-1]}}" "${{COMP_WORDS[-2]}}"
            echo "${{COMPREPLY[@]}}"
            "#
            );
            let file = ctl.0.dir().join("complete.bash");
            std::fs::write(&file, input)?;
            let output = run(Command::new("bash").arg(&file));
            assert_eq!(text(&output.stdout).trim(), expected, "{output:?}");
        }
        for shell in ["zsh", "fish"] {
            let script = ctl.ok(&format!("completion {shell}"));
            for alias in ["topic", "partition"] {
                let (zsh, fish) = (format!("({alias})"), format!("-a \"{alias}\""));
                assert!(script.contains(&zsh) || script.contains(&fish), "{shell}");
            }
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn every_command_that_destroys_data_asks_on_a_terminal() -> Result<()> {
        let (ctl, _fleet) = Ctl::with_brokers().await?;
        let [lease, cluster] = [
            &ctl.json("kv put a 1 --ttl 1h")["lease"],
            &ctl.json("cluster show")["cluster"],
        ]
        .map(|it| it.as_str().unwrap().to_owned());
        for line in [
            "kv add b 2",
            "user create ann --no-password",
            "role create app",
        ] {
            ctl.ok(line);
        }
        for list in ["names", "locks", "elections"] {
            ctl.ok(&format!(
                "api put /v1/clusters/{cluster}/{list}/x --data '{}'",
                json!({"owner": {"lease": lease}})
            ));
        }
        let cases = [
            ("kv rm a --prefix", "1 key"),
            ("kv rm --all", "2 keys"),
            ("group rm orders", "7 shards"),
            ("shard rm orders/0", "its records"),
            ("consumer rm orders billing", "its offsets"),
            ("consumer reset orders billing --to 0", "skip or repeat"),
            ("group update orders --replicas 2", "1 replica of each of 7"),
            ("group update orders --shards 9", "7 shards to 9"),
            ("group settings orders retention=0d", "record"),
            ("broker rm 1 --force", "7 replicas"),
            (&format!("cluster rm {cluster} --force"), "3 brokers"),
            (&format!("lease rm {lease}"), "1 key"),
            ("member rm 1", "1 member"),
            ("user rm ann", "0 roles"),
            ("role rm app", "0 permissions"),
            ("name rm x", &lease),
            ("lock rm x", &lease),
            ("election rm x", &lease),
            ("compact 2", "revision 2 of 3"),
            ("api delete /v1/kv?prefix=a", "/v1/kv?prefix=a"),
        ];
        for noun in ctl.nouns_with("rm").iter().filter(|it| *it != "alarm") {
            assert!(
                cases
                    .iter()
                    .any(|it| it.0.starts_with(&format!("{noun} rm"))),
                "no case for {noun}"
            );
        }
        // Twice, which shows that nothing was destroyed.
        for (line, amount) in cases.repeat(2) {
            let output = ctl.on_terminal(line, "\n");
            let asked = text(&output.stdout);
            assert!(
                output.status.code() == Some(2)
                    && asked.contains("[y/N]")
                    && asked.contains(amount),
                "{line}: {output:?}"
            );
        }
        assert!(ctl.on_terminal("kv rm a --prefix", "y\n").status.success());
        assert!(
            ctl.on_terminal("kv rm b --prefix --yes", "n\n")
                .status
                .success()
        );
        assert_eq!(ctl.ok("kv ls --no-headers"), "");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn settings_change_only_what_is_given() -> Result<()> {
        let (ctl, _fleet) = Ctl::with_brokers().await?;
        for line in [
            "broker labels 1 rack=r tier=ssd old=x",
            "broker labels 1 zone=z --remove old",
            "broker caps 1 --replicas 50 --leaders 9",
            "broker caps 1 --leaders none",
            "broker config a=1 b=2",
            "broker config c=x=y --remove a",
            "kv create k 1",
            "kv put k 2",
            "compact 3",
        ] {
            ctl.ok(line);
        }
        let broker = ctl.json("broker show 1");
        assert_eq!(
            broker["labels"],
            json!({"rack": "r", "zone": "z", "host": "", "others": {"tier": "ssd"}})
        );
        assert_eq!(broker["caps"], json!({"replicas": 50, "leaders": null}));
        assert_eq!(
            ctl.json("broker config")["values"],
            json!({"b": "2", "c": "x=y"})
        );
        let mut limits = ctl.json("cluster limits");
        ctl.ok("cluster limits --replace-after 90s --total 5");
        (limits["replace_after_ms"], limits["cluster"]) = (json!(90_000), json!(5));
        assert_eq!(ctl.json("cluster limits"), limits);
        assert_eq!(ctl.run("kv create k 3").status.code(), Some(1));
        assert!(text(&ctl.run("kv get k --revision 2").stderr).contains("compacted"));
        assert!(ctl.ok("events").contains("orders"));
        assert_eq!(ctl.json("version")["members"][0]["id"], 1);

        let (file, before) = (
            ctl.0.dir().join("profiles.toml"),
            "default = \"a\" # mine\r\n[profiles.a]\r\n[profiles.b]\r\n",
        );
        std::fs::write(&file, before)?;
        ctl.ok(&format!("--config {file:?} profile use b"));
        assert_eq!(
            std::fs::read_to_string(file)?,
            before.replace("\"a\"", "\"b\"")
        );

        for line in [
            "user add root --no-password",
            "user grant root root",
            "access restrict",
        ] {
            ctl.ok(line);
        }
        for line in ["kv get k", "group list"] {
            assert!(
                text(&ctl.run(line).stderr).contains("pass --user NAME"),
                "{line}"
            );
        }
        Ok(())
    }

    #[test]
    fn script_on_a_terminal_is_not_asked() -> Result<()> {
        let ctl = Ctl(Server::center()?);
        let unasked = |line: &str| {
            let output = ctl.on_terminal(line, "n\n");
            assert!(
                output.status.success() && !text(&output.stdout).contains("[y/N]"),
                "{line}: {output:?}"
            );
        };
        for line in [
            "-o json kv del a >/dev/null",
            "kv del a",
            "api delete /v1/kv/a",
        ] {
            ctl.ok("kv put a 1");
            unasked(line);
        }
        for ending in ["-o json", ">/dev/null", "| cat", "2>/dev/null"] {
            ctl.ok("kv put a 1");
            ctl.ok("role add app");
            for line in ["kv del --all", "role rm app", "data-format raise 2"] {
                unasked(&format!("{line} {ending}"));
            }
            assert_eq!(ctl.ok("kv ls --no-headers"), "");
        }
        Ok(())
    }

    #[test]
    fn redirected_command_asks_only_if_it_was_typed() -> Result<()> {
        let ctl = Ctl(Server::center()?);
        let delete = ctl.line("kv del tmp/ --prefix");
        // Like the real one, this `sudo` stays as the parent of a foreground job.
        let sudo = format!("(exec -a sudo bash -mc '{delete} >>out 2>&1; true')");
        for (name, script) in [
            ("jobs", format!("set -m\n{delete} >>out 2>&1")),
            ("elevated", sudo.clone()),
        ] {
            std::fs::write(ctl.0.dir().join(name), script + "\ntrue")?;
        }
        let asks = |typed: &str| {
            ctl.ok("kv put tmp/a 1");
            let mut terminal = Command::new("script");
            terminal
                .args(["-qec", "bash --norc --noediting", "/dev/null"])
                .env("HISTFILE", "")
                .current_dir(ctl.0.dir());
            let output = run_with_input(&mut terminal, format!("{typed}; exit\nn\n").as_bytes());
            let has_asked = text(&output.stdout).contains("[y/N]");
            assert_eq!(
                ctl.run("kv get tmp/a").status.success(),
                has_asked,
                "{output:?}"
            );
            has_asked
        };
        for typed in [
            format!("{delete} | tee out"),
            format!("{delete} >/dev/null 2>&1"),
            sudo,
        ] {
            assert!(asks(&typed), "{typed}");
        }
        assert_eq!(["bash jobs", "bash elevated"].map(asks), [false; 2]);
        Ok(())
    }

    #[test]
    fn backup_never_overwrites_a_file() -> Result<()> {
        let ctl = Ctl(Server::center()?);
        let file = ctl.0.dir().join("old");
        std::fs::write(&file, "old")?;
        let save = format!("snapshot save {file:?}");
        ctl.says(&save, 1, "already exists");
        assert_eq!(ctl.on_terminal(&save, "y\n").status.code(), Some(1));
        assert_eq!(std::fs::read(file)?, b"old");
        Ok(())
    }
}
