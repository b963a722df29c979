//! Text files give the same result as Windows editors save them.

use std::fs;

use super::process::{Sandbox, run_with_input, serving, text};

mod slow {
    use super::*;

    #[test]
    fn certificates_passwords_profiles_and_scripts_are_read_in_every_form() {
        let forms: [fn(&str) -> Vec<u8>; 4] = [
            |text| text.into(),
            |text| format!("\u{feff}{text}").into(),
            |text| {
                format!("\u{feff}{text}")
                    .encode_utf16()
                    .flat_map(u16::to_le_bytes)
                    .collect()
            },
            |text| {
                format!("\u{feff}{text}")
                    .encode_utf16()
                    .flat_map(u16::to_be_bytes)
                    .collect()
            },
        ];
        for form in forms {
            let (sandbox, saved) = (Sandbox::new(), |text: &str| {
                form(&text.replace('\n', "\r\n"))
            });
            let ctl = |line: &str, input: &[u8]| {
                let output = run_with_input(
                    sandbox
                        .ctl()
                        .with_args(&Vec::from_iter(line.split(' ')))
                        .current_dir(sandbox.path("")),
                    input,
                );
                assert!(output.status.success(), "{line}: {}", text(&output.stderr));
                output.stdout
            };
            let convert = |names: [&str; 2]| {
                for path in names.map(|it| sandbox.path("certs").join(it)) {
                    fs::write(&path, saved(&fs::read_to_string(&path).unwrap())).unwrap();
                }
            };
            ctl("cert init", b"");
            convert(["client-ca.crt", "client-ca.key"]);
            ctl(
                &format!("cert issue member 1 --host {}", sandbox.address),
                b"",
            );
            convert(["node-1.crt", "node-1.key"]);
            let _server = serving(
                &sandbox,
                &["--tls-cert=certs/node-1.crt", "--tls-key=certs/node-1.key"],
            );
            fs::write(sandbox.path("password"), saved("s\u{10a}cret\n")).unwrap();
            fs::write(
                sandbox.path("p.toml"),
                saved("[profiles.p]\ncacert = 'certs/client-ca.crt'\n"),
            )
            .unwrap();
            let script = "kv put mode fast\nkv put old 1\nkv del --prefix old\nuser add root --new-password-file password\n\
                      user grant root root\naccess restrict\n";
            ctl("--config p.toml --profile p shell", &saved(script));
            let root = |line: &str, input: &[u8]| {
                ctl(
                    &format!("--config p.toml --profile p --user root:s\u{10a}cret {line}"),
                    input,
                )
            };
            assert_eq!(root("kv get mode", b""), b"fast");
            assert!(!text(&root("kv list", b"")).contains("old"));
            root("api post /v1/leases --data -", &saved("{\"ttl\": 60}\n"));
            root("kv put data -", &saved("a\nb\n"));
            assert_eq!(root("kv get data", b""), saved("a\nb\n"));
        }
    }
}
