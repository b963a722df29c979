"""The chart under Kubernetes' own API server and controllers, through the procedures of docs/guides/kubernetes.md."""

import base64
import configparser
import json
import os
import shutil
import ssl
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path

from containers import Container, Image, Network
from control_plane import ControlPlane
from kubelet import Kubelet
from release import CHART, NAME, Release, pod_name
from support import DEADLINE_SECONDS, ROOT, CommandError, run, until
from writer import Writer

PLAIN = "--set=tokenSecret=placement-center-token,insecureListen=true"
RELEASED = "3300334a"
RELEASED_VERSION = "0.8.0"
BOOTSTRAPPING = "bootstrapping a cluster"
BACKUP_CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "backups"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}

work: Path
kubelet: Kubelet


def setUpModule() -> None:
    global work, kubelet
    work = Path(tempfile.mkdtemp(prefix="chart-test-"))
    unittest.addModuleCleanup(shutil.rmtree, work)
    network = Network(work / "names")
    unittest.addModuleCleanup(network.close)
    api = ControlPlane(work / "control-plane")
    unittest.addModuleCleanup(api.close)
    kubelet = Kubelet(api, Image(work / "image"), network, work / "pods")
    unittest.addModuleCleanup(kubelet.close)


def documented(heading: str) -> str:
    """The first shell block below a heading of docs/guides/kubernetes.md."""
    section = (ROOT / "docs/guides/kubernetes.md").read_text().split(f"# {heading}\n")[1]
    return section.split("```sh\n")[1].split("```")[0]


def print_logs() -> None:
    for log in sorted(kubelet.directory.glob("*/log"), key=lambda log: log.stat().st_mtime)[-6:]:
        print(f"--- {log.parent.name}", *log.read_text().splitlines()[-25:], sep="\n", file=sys.stderr)


class Rendering(unittest.TestCase):
    def test_versions_are_the_products(self) -> None:
        product = configparser.ConfigParser()
        product.read(ROOT / "version.ini")
        version = product["product"]["version"]
        self.assertIn(f"version: {version}\nappVersion: {version}\n", (CHART / "Chart.yaml").read_text())
        self.assertIn(f"image: placement-center:{version}\n", (ROOT / "packaging/compose.yaml").read_text())
        self.assertIn(f"image: placement-center:{version}\n", (ROOT / "packaging/agent-statefulset.yaml").read_text())

    def test_alert_rules_are_the_products(self) -> None:
        self.assertEqual((CHART / "alerts.yaml").read_text(), (ROOT / "config/monitoring/alerts.yaml").read_text())

    def test_api_server_accepts_every_option(self) -> None:
        Release(kubelet, "options")
        run("kubectl", "label", "namespace", "options", "pod-security.kubernetes.io/warn=restricted")
        run("kubectl", "create", "--filename", Path(__file__).with_name("monitoring_crds.yaml"))
        run("kubectl", "wait", "--for=condition=Established", "crd", "--all")
        values = f"--values={Path(__file__).with_name('every_option.yaml')}"
        run("helm", "lint", "--strict", CHART, values)
        manifest = run("helm", "template", "a" * 53, CHART, values)
        check = ["--dry-run=server", "--validate=strict", "--warnings-as-errors", "--output=jsonpath={@}{'\\n'}"]
        created = run("kubectl", "create", *check, "--filename=-", stdin=manifest.encode())
        objects = [json.loads(line) for line in created.splitlines()]
        specs = {it["kind"]: it.get("spec") for it in objects}
        expected = "ConfigMap CronJob Job NetworkPolicy PersistentVolumeClaim PodDisruptionBudget PrometheusRule"
        self.assertEqual(sorted(specs), f"{expected} Service ServiceAccount ServiceMonitor StatefulSet".split())
        template, selector = specs["StatefulSet"]["template"], specs["StatefulSet"]["selector"]
        self.assertEqual({it["metadata"]["labels"]["owner"] for it in [*objects, template]}, {"ann"})
        # A Job whose image cannot be pulled ends no other way.
        for job in objects:
            if job["kind"] in ("Job", "CronJob"):
                self.assertIn("activeDeadlineSeconds", job["spec"].get("jobTemplate", job)["spec"])
        pod = template["spec"]
        self.assertEqual(pod["serviceAccountName"], "center")
        self.assertEqual(sorted(pod["affinity"]), ["nodeAffinity", "podAntiAffinity"])
        self.assertEqual(pod["topologySpreadConstraints"][0]["labelSelector"], selector)
        self.assertIn({"name": "TZ", "value": "UTC"}, pod["containers"][0]["env"])
        self.assertEqual(specs["NetworkPolicy"]["podSelector"], selector)
        self.assertEqual(
            specs["NetworkPolicy"]["ingress"][1]["from"][0]["podSelector"]["matchLabels"], {"app": "worker"}
        )
        self.assertEqual(specs["PrometheusRule"]["groups"][0]["rules"][0]["alert"], "PlacementCenterDown")
        self.assertIn('"--raft-snapshot-bytes-per-second=100000000"', manifest)
        self.assertIn('"--allowed-origins=https://a.example,https://b.example"', manifest)

    def test_bad_values_are_explained(self) -> None:
        for values, message in {
            "tokenSecret=": "tokenSecret is required",
            "insecureListen=false": "anyone who reaches a pod could connect",
            "tls.serverSecret=server": "admin.tlsSecret is required",
            "admin.user=root": "must be set together",
            "config.node_id=1": "config.node_id cannot be set",
            "auth.enableAtBootstrap=true": "needs admin.user",
            "backup.claimName=mine,backup.size=1Gi": "not both",
            r"commonLabels.app\.kubernetes\.io/name=x": "commonLabels cannot set",
            r"podLabels.app\.kubernetes\.io/component=x": "podLabels cannot change",
            "extraEnv[0].name=MEMBER_COUNT": "extraEnv cannot set",
            "storage.size=20GB": "storage.size",
            "backup.size=1gb": "backup.size",
            "dns.clusters={main}": "clusters",
            "dns.clusters={redis:main},config.dns.port=53": "config.dns cannot set",
            "backup.schedule=@daily": "no backups are saved without",
            "backup.className=slow": "no effect without backup.size",
            "dns.clusterIP=10.96.0.53": "no effect without dns.clusters",
            "auth.certificateUser=ann": "authentication would stay off",
            "replicas=4": "replicas",
            "replica=3": "replica",
        }.items():
            with self.subTest(values), self.assertRaisesRegex(CommandError, f"(?s)Error: .*{message}"):
                run("helm", "template", NAME, CHART, PLAIN, f"--set={values}")

    def test_logins_are_on_wherever_an_administrator_can_log_in(self) -> None:
        tls = "tls.serverSecret=server,admin.tlsSecret=admin"
        for values, has_logins in {
            "replicas=3": False,
            tls: True,
            "admin.user=ann,admin.passwordSecret=ann": True,
            f"{tls},tls.requireClientCertificate=false": False,
            f"{tls},auth.enableAtBootstrap=false": False,
        }.items():
            manifest = run("helm", "template", NAME, CHART, PLAIN, f"--set={values}")
            self.assertEqual("MEMBER_ADMIN" in manifest, has_logins, values)
            self.assertNotIn("NetworkPolicy", manifest)

    def test_long_names_do_not_share_volumes_unnoticed(self) -> None:
        Release(kubelet, "long-names")
        name = "a" * 45
        blue, green = f"{name}-blue", f"{name}-green"
        # Without its account no pod is admitted, but the StatefulSet creates the claims first.
        install = ["helm", "install", PLAIN, "--no-hooks", "--set=serviceAccount.name=absent"]
        installed = run(*install, blue, CHART)
        until("the claim", lambda: run("kubectl", "get", f"pvc/data-{name}-0"))
        run("helm", "upgrade", blue, CHART, "--reuse-values", "--no-hooks")
        run("kubectl", "get", f"statefulset/{name}")
        run("helm", "uninstall", blue)
        for other, values in (green, ""), ("short", green):
            with self.subTest(other), self.assertRaisesRegex(CommandError, f"belongs to the release {blue}"):
                run(*install, "--dry-run=server", other, CHART, f"--set=fullnameOverride={values}")
        for other, values in (blue, ""), (green, "green"), (green, name):
            run(*install, "--dry-run=server", other, CHART, f"--set=fullnameOverride={values}")
        self.assertIn("is cut to 45 characters", installed)
        self.assertIn("is cut to 45 characters", run("helm", "template", green, CHART, PLAIN))
        self.assertNotIn("WARNING", run("helm", "template", name, CHART, PLAIN))


class Trial(unittest.TestCase):
    def test_one_member_with_a_password_grows_but_does_not_shrink(self) -> None:
        release = Release(kubelet, "trial")
        self.addCleanup(run, "helm", "uninstall", NAME)
        run("bash", "-e", "-c", documented("Install").replace("--wait", "--wait --set replicas=1"), cwd=ROOT)
        release.await_members(1)
        run("kubectl", "get", "networkpolicy", NAME)
        release.ctl("kv", "put", "color", "blue")
        release.ctl("user", "add", "root", "--new-password-file=/etc/placement-secrets/token/token")
        release.ctl("user", "grant", "root", "root")
        password = release.container(0).execute("cat", "/etc/placement-secrets/token/token")
        run("kubectl", "create", "secret", "generic", "root", f"--from-literal=password={password}")
        release.upgrade("admin.user=root", "admin.passwordSecret=root")
        release.await_members(1)
        self.assertIn("access is open", release.ctl("access", "show"))
        release.ctl("access", "restrict", "--yes")
        release.upgrade("replicas=3")
        before = release.await_members(3)

        release.lose_volumes(0)
        self.assertNotEqual(release.await_members(3)[pod_name(0)], before[pod_name(0)])
        self.assertEqual(release.ctl("kv", "get", "color").strip(), "blue")
        with self.assertRaisesRegex(CommandError, "replicas cannot go down to 1"):
            release.upgrade("replicas=1")


class Operations(unittest.TestCase):
    """Routine operations at a bad time. Each test has a release of its own."""

    def setUp(self) -> None:
        self.release = Release(kubelet, self.id().split(".test_")[1].replace("_", "-"))
        run("bash", "-e", "-c", documented("Install").splitlines()[0])
        self.addCleanup(kubelet.unschedulable.clear)
        self.addCleanup(run, "kubectl", "delete", "statefulset,job,service", "--all")

    def install(self, *flags: str) -> None:
        run("helm", "install", NAME, CHART, PLAIN, *flags)

    def install_released(self, *flags: str) -> None:
        run("git", "archive", f"--output={work}/released.tgz", f"{RELEASED}:packaging", "chart", cwd=ROOT)
        run("helm", "install", NAME, work / "released.tgz", PLAIN, *flags)

    def apply(self, values: str) -> None:
        manifest = run("helm", "template", NAME, CHART, PLAIN, f"--set={values}")
        run("kubectl", "apply", "--filename=-", stdin=manifest.encode())

    def take_down_first_pod(self) -> None:
        kubelet.unschedulable.add(pod_name(0))
        self.release.delete_pods(0)

    def assert_keeps_serving(self, container: Container) -> None:
        until("its decision", lambda: container.exit_code() is not None or "not stopping until" in container.log())
        self.assertIsNone(container.exit_code(), "a member stopped that the quorum needs")
        self.put(container)

    def put(self, container: Container) -> None:
        until("a write", lambda: container.execute("placement-ctl", "--endpoint=127.0.0.1:8871", "kv", "put", "a", "b"))

    def test_upgrade_waits_for_a_pod_that_is_down(self) -> None:
        self.install()
        ids = self.release.await_members(3)
        last = self.release.container(2)
        self.take_down_first_pod()
        run("helm", "upgrade", NAME, CHART, "--reuse-values", "--no-hooks", "--set=config.raft.election_ms=1500")
        self.assert_keeps_serving(last)
        kubelet.unschedulable.clear()
        self.release.await_rollout()
        self.assertEqual(self.release.await_members(3), ids)

    def test_dns_outage_does_not_end_the_wait_but_a_signal_does(self) -> None:
        self.install()
        self.release.await_members(3)
        last = self.release.container(2)
        self.take_down_first_pod()
        kubelet.is_dns_down = True
        self.addCleanup(setattr, kubelet, "is_dns_down", False)
        run("kubectl", "delete", "pod", pod_name(2), "--wait=false")
        self.assert_keeps_serving(last)
        self.assertEqual(last.stop(grace_seconds=60), 0)

    def test_scale_down_while_a_pod_is_down(self) -> None:
        self.install("--set=replicas=5")
        self.release.await_members(5)
        self.take_down_first_pod()
        try:
            run("helm", "upgrade", NAME, CHART, "--reuse-values", "--set=replicas=3", "--timeout=90s")
        except CommandError:
            print_logs()
            raise
        run("kubectl", "wait", "--for=delete", "pod", pod_name(3), pod_name(4))
        self.put(self.release.container(1))

    def test_waiting_for_an_update_that_also_scales_down(self) -> None:
        """With --wait, Helm runs the prune Job after the update, and three of five voters cannot spare one."""
        wait = ["--wait", f"--timeout={DEADLINE_SECONDS}s"]
        self.install()
        ids = self.release.await_members(3)
        upgrade = ["upgrade", NAME, str(CHART), "--reuse-values", "--set=replicas=3,config.raft.election_ms=1500"]
        for command in [upgrade, ["rollback", NAME, "1"]]:
            self.release.upgrade("replicas=5")
            self.release.await_members(5)
            run("helm", *command, *wait)
            self.assertEqual(self.release.await_members(3), ids)

    def test_update_keeps_members_that_are_only_down(self) -> None:
        self.install("--set=replicas=5")
        ids = self.release.await_members(5)
        container = self.release.container(2)
        kubelet.unschedulable.update([pod_name(1), pod_name(3)])
        self.release.delete_pods(1, 3)
        run("kubectl", "delete", "pod", pod_name(2), "--wait=false")
        self.assert_keeps_serving(container)
        kubelet.unschedulable.clear()
        self.assertEqual(self.release.await_members(5), ids)

    def test_smaller_installation_on_old_volumes(self) -> None:
        self.install("--set=replicas=5")
        self.release.await_members(5)
        run("helm", "uninstall", NAME)
        until("the end of all pods", lambda: not run("kubectl", "get", "pods", "--output=name"))
        self.install()
        listed = until("the members", lambda: self.release.ctl("--output=json", "member", "list"))
        self.assertEqual(len(json.loads(listed)["members"]), 3)
        run("helm", "uninstall", NAME)
        with self.assertRaisesRegex(CommandError, "the volumes of a larger cluster exist"):
            self.install("--set=replicas=1")

    def test_no_empty_center_is_installed_beside_its_backups(self) -> None:
        self.install("--set=replicas=1,backup.size=1Gi")
        until("the claim", lambda: run("kubectl", "get", f"pvc/data-{NAME}-0"))
        run("helm", "uninstall", NAME, "--wait", "--cascade=foreground")
        run("kubectl", "delete", f"pvc/data-{NAME}-0")
        with self.assertRaisesRegex(CommandError, "install with bootstrap=false"):
            self.install("--set=replicas=1,backup.size=1Gi")
        self.install("--set=replicas=1,backup.size=1Gi,bootstrap=false", "--no-hooks")

    def test_upgrade_replaces_the_bind_job(self) -> None:
        self.install("--set=replicas=1,backup.size=1Gi")
        (job,) = run("kubectl", "get", "jobs", "--output=name").split()
        run("helm", "upgrade", NAME, CHART, "--reuse-values", "--no-hooks")
        (successor,) = run("kubectl", "get", "jobs", "--output=name").split()
        self.assertNotEqual(successor, job, "a Job that has failed would block every later --wait")
        run("kubectl", "wait", "--for=condition=Complete", successor, f"--timeout={DEADLINE_SECONDS}s")

    def test_applied_manifests_can_change(self) -> None:
        self.apply("image.tag=one")
        self.apply("image.tag=two")

    def test_applied_manifests_shrink_to_one_member(self) -> None:
        self.apply("replicas=3")
        self.release.await_members(3)
        self.put(self.release.container(0))
        self.apply("replicas=1")
        self.release.await_members(1)
        self.assertEqual(self.release.ctl("kv", "get", "a").strip(), "b")

    def test_shrinking_to_a_pod_that_is_down_waits_for_it(self) -> None:
        self.apply("replicas=3")
        self.release.await_members(3)
        surplus = [self.release.container(ordinal) for ordinal in [1, 2]]
        self.take_down_first_pod()
        self.apply("replicas=1")
        for container in surplus:
            self.assert_keeps_serving(container)
        kubelet.unschedulable.clear()
        self.release.await_members(1)
        self.assertEqual(self.release.ctl("kv", "get", "a").strip(), "b")

    def test_lookups_are_served(self) -> None:
        # As Helm 3 does. Upgrades inherit it.
        self.install("--set=replicas=1", "--server-side=false")
        self.release.await_members(1)
        self.release.upgrade("dns.clusters={redis:main}")
        self.release.await_members(1)
        (pod,) = self.release.pods().values()
        (address,) = self.release.addresses()
        named = {port["name"]: port["containerPort"] for port in pod.object["spec"]["containers"][0]["ports"]}
        service = json.loads(run("kubectl", "get", "service", f"{NAME}-dns", "--output=json"))
        targets = {port["protocol"]: port["targetPort"] for port in service["spec"]["ports"]}
        for protocol, flag in {"UDP": "+notcp", "TCP": "+tcp"}.items():
            number = named.get(targets[protocol], targets[protocol])
            self.assertIn(pod.name, run("dig", f"@{address}", f"-p{number}", flag, "placement.internal", "NS"))

    def test_wrong_cluster_domain_is_named(self) -> None:
        self.install("--set=clusterDomain=wrong.example")
        self.release.await_log(0, "waiting: ")
        self.assertRegex(self.release.container(0).log(), "these names do not resolve: .*wrong.example.*clusterDomain")

    def test_authentication_is_enabled_at_bootstrap(self) -> None:
        run("kubectl", "create", "secret", "generic", "ann", "--from-literal=password=a-password-for-tests-only")
        self.install("--set=replicas=1,auth.enableAtBootstrap=true,admin.user=ann,admin.passwordSecret=ann")
        self.release.await_members(1)
        self.release.ctl("kv", "put", "a", "b")
        with self.assertRaisesRegex(CommandError, "--user"):
            self.release.container(0).execute("env", "-i", "/usr/local/bin/placement-ctl", "kv", "get", "a")

    def test_upgrade_from_the_released_chart(self) -> None:
        self.install_released()
        ids = self.release.await_members(3)
        with self.assertRaisesRegex(CommandError, "clusterDomain cannot change"):
            self.release.upgrade("clusterDomain=wrong.example")
        self.release.upgrade("commonLabels.team=storage", "serviceAccount.create=true", "backup.size=1Gi")
        self.assertEqual(self.release.await_members(3), ids)

    @unittest.skipUnless("RELEASED_PROGRAMS" in os.environ, "RELEASED_PROGRAMS must hold the last release's programs")
    def test_pods_of_two_versions_cooperate(self) -> None:
        run("git", "archive", f"--output={work}/old.tar", "--prefix=old/", RELEASED, cwd=ROOT)
        run("tar", "--extract", "--file=old.tar", cwd=work)
        programs = ROOT / os.environ["RELEASED_PROGRAMS"]
        kubelet.other_images[f"{NAME}:{RELEASED_VERSION}"] = Image(work / "old-image", work / "old", programs)
        run("helm", "install", NAME, work / "old/packaging/chart", PLAIN)
        self.release.await_members(3)
        writer = Writer(self.release.addresses)
        self.addCleanup(writer.stop)
        writer.start()

        def update_from(ordinal: int) -> None:
            patch = {"spec": {"updateStrategy": {"rollingUpdate": {"partition": ordinal}}}}
            run("kubectl", "patch", "statefulset", NAME, f"--patch={json.dumps(patch)}")

        update_from(2)
        self.release.upgrade()
        self.release.lose_volumes(2)
        ids = self.release.await_members(3)
        old, new = self.release.container(1), self.release.container(2)
        self.assertIn(f"placement-center {RELEASED_VERSION}", old.log())
        self.assertNotIn(f"placement-center {RELEASED_VERSION}", new.log())

        # Both are sent SIGTERM, and the quorum can spare only one.
        kubelet.unschedulable.add(pod_name(2))
        run("kubectl", "delete", "pod", pod_name(1), pod_name(2), "--wait=false")
        until("the stop of the higher ordinal", lambda: new.exit_code() == 0)
        self.assert_keeps_serving(old)
        kubelet.unschedulable.clear()
        update_from(0)
        self.release.await_rollout()
        run("helm", "rollback", NAME, "1", "--wait", f"--timeout={DEADLINE_SECONDS}s")
        self.assertEqual(self.release.await_members(3), ids)
        writer.await_progress()
        self.assertEqual([writer.lost_at(address) for address in self.release.addresses()], [[], [], []])

    def start_agents(self, replicas: int) -> tuple[Container, Container]:
        self.install(f"--set=replicas={replicas}")
        self.release.await_members(replicas)
        run("bash", "-e", "-c", documented("Brokers under the agent").partition("kubectl exec")[0], cwd=ROOT)
        self.release.ctl("group", "create", "jobs", "--shards=4", "--mode=assignment")
        first, second = (self.release.other_container(f"worker-{ordinal}") for ordinal in [1, 2])
        until("work on both", lambda: "working on" in first.log() and "working on" in second.log())
        return first, second

    def test_agents_outlast_a_member_that_is_cut_off(self) -> None:
        agents = self.start_agents(replicas=3)
        # The Service leads to this one.
        pod = list(self.release.pods().values())[-1]
        until("its interface", lambda: pod.interface).set_connected(False)
        until("its probes to fail, which takes longer than a lease", lambda: not pod.is_ready)
        for agent in agents:
            self.assertNotIn("stopped", agent.log())

    def test_agents_hand_over_their_shards(self) -> None:
        first, second = self.start_agents(replicas=1)
        run("kubectl", "scale", "statefulset/worker", "--replicas=1")
        until("all shards on one", lambda: first.log().count("working on") >= 4)
        until("a clean exit", lambda: second.exit_code() == 0)


class LifeCycle(unittest.TestCase):
    """With certificates on all ports and authentication enabled. Each step starts where the previous one ended."""

    def test_no_acknowledged_write_is_lost(self) -> None:
        self.release = Release(kubelet, "placement")
        self.addCleanup(run, "helm", "uninstall", NAME)
        steps: list[Callable[[], None]] = [
            self.bootstrap,
            self.rolling_restart,
            self.all_pods_restart_at_once,
            self.scale_up,
            self.scale_down,
            self.scale_up_onto_old_volumes,
            self.scale_down,
            self.lose_one_volume,
            self.lose_first_volume_while_cut_off,
            self.lose_two_volumes,
            self.restore_after_losing_all_volumes,
        ]
        for step in steps:
            start = time.monotonic()
            try:
                step()
                self.verify()
            except Exception:
                print_logs()
                raise
            seconds, writes = time.monotonic() - start, len(self.writer.acknowledged)
            print(f"\n{step.__name__}: {seconds:.0f} s, {writes} writes verified", end=" ", file=sys.stderr)

    def verify(self) -> None:
        """The pods are one cluster that takes writes, and each has every acknowledged write."""
        self.ids = self.release.await_members(self.replicas)
        self.writer.await_progress()
        self.assert_nothing_lost()
        self.assertEqual(len(self.writer.cluster_ids), 1)
        for pod in self.release.pods().values():
            self.assertEqual(pod.exit_codes, [], f"the container of {pod.name} was restarted")

    def assert_nothing_lost(self) -> None:
        for address in self.release.addresses():
            self.assertEqual(self.writer.lost_at(address), [], address)

    def assert_waits(self, ordinal: int, *undecided: int) -> None:
        names = " ".join(map(pod_name, undecided))
        waiting = f"waiting: no member serves, and these may have data: {names}[;\n]"
        self.release.await_log(ordinal, f"{waiting}|{BOOTSTRAPPING}")
        self.assertNotIn(BOOTSTRAPPING, self.release.container(ordinal).log())

    def assert_replaced(self, *ordinals: int) -> None:
        ids = self.release.await_members(self.replicas)
        changed = sorted(name for name in ids if ids[name] != self.ids.get(name))
        self.assertEqual(changed, [pod_name(ordinal) for ordinal in ordinals])

    def bootstrap(self) -> None:
        certificates = work / "certificates"
        certificates.mkdir()
        run("bash", "-e", "-c", documented("TLS"), cwd=certificates)
        run("bash", "-e", "-c", documented("Install").splitlines()[0])
        run("kubectl", "create", "--filename=-", stdin=json.dumps(BACKUP_CLAIM).encode())
        kubelet.unschedulable.add(pod_name(2))
        secrets = "tokenSecret={0}-token,tls.serverSecret={0}-server,tls.peerSecret={0}-peer,admin.tlsSecret={0}-admin"
        values = "backup.claimName=backups,backup.keep=2"
        run("helm", "install", NAME, CHART, f"--set={secrets.format(NAME)},{values}")
        self.assert_waits(0, 2)
        kubelet.unschedulable.clear()
        self.replicas = 3
        self.release.await_members(3)
        self.assertIn("access is restricted", self.release.ctl("access", "show"))
        budget = [
            "kubectl",
            "get",
            "pdb",
            NAME,
            "--output=jsonpath={.status.expectedPods} {.status.disruptionsAllowed}",
        ]
        until("a budget of one disruption among three pods", lambda: run(*budget) == "3 1")

        tls = ssl.create_default_context(cafile=certificates / "client-ca.crt")
        tls.load_cert_chain(certificates / "admin.crt", certificates / "admin.key")
        # The writer connects to addresses; placement-ctl in the pods checks the names.
        tls.check_hostname = False
        self.writer = Writer(self.release.addresses, tls)
        self.addCleanup(self.writer.stop)
        self.writer.start()

    def rolling_restart(self) -> None:
        pods, addresses = self.release.pods(), self.release.addresses()
        self.release.upgrade("config.raft.election_ms=1500")
        self.assert_replaced()
        self.assertFalse(set(addresses) & set(self.release.addresses()))
        self.assertEqual([pod.exit_codes for pod in pods.values()], [[0]] * 3, "SIGTERM must stop a member cleanly")
        self.assertIn("election_ms = 1500", self.release.container(0).log())

    def all_pods_restart_at_once(self) -> None:
        self.release.delete_pods(0, 1, 2)
        self.assert_replaced()

    def scale(self, replicas: int) -> None:
        staying = {name: pod for name, pod in self.release.pods().items() if name < pod_name(3)}
        self.replicas = replicas
        self.release.upgrade(f"replicas={replicas}")
        self.assertLessEqual(staying.items(), self.release.pods().items(), "scaling must restart no pod")

    def scale_up(self) -> None:
        self.scale(5)
        self.assert_replaced(3, 4)

    def scale_down(self) -> None:
        self.scale(3)
        self.assert_replaced()

    def scale_up_onto_old_volumes(self) -> None:
        self.scale_up()
        for ordinal in [3, 4]:
            self.assertIn("moving the rejected data directory", self.release.container(ordinal).log())

    def lose_one_volume(self) -> None:
        self.release.lose_volumes(1)
        self.assert_replaced(1)

    def lose_first_volume_while_cut_off(self) -> None:
        others = [self.release.pods()[pod_name(ordinal)].interface for ordinal in [1, 2]]
        for interface in filter(None, others):
            interface.set_connected(False)
        self.release.lose_volumes(0)
        self.assert_waits(0, 1, 2)
        for interface in filter(None, others):
            interface.set_connected(True)
        self.assert_replaced(0)

    def lose_two_volumes(self) -> None:
        """The two empty pods are a majority, and at first the third has not even a name."""
        # A write that only the lost members had cannot be recovered, so let the survivor catch up.
        self.writer.stop()
        self.assert_nothing_lost()
        kubelet.unschedulable.add(pod_name(2))
        self.release.delete_pods(2)
        self.release.lose_volumes(0, 1)
        self.writer.start()
        self.assert_waits(0, 2)
        kubelet.unschedulable.clear()
        self.release.await_log(2, "waiting for a leader")
        self.assert_waits(0, 2)
        self.assert_waits(1, 2)

        self.release.container(2).execute("touch", "/var/lib/placement-center/force-new-cluster")
        self.release.delete_pods(2)
        self.assert_replaced(0, 1)

    def restore_after_losing_all_volumes(self) -> None:
        self.writer.stop()
        for job in ["first", "second", "third"]:
            run("kubectl", "create", "job", job, f"--from=cronjob/{NAME}-backup")
            run("kubectl", "wait", "--for=condition=Complete", f"job/{job}", f"--timeout={DEADLINE_SECONDS}s")
        backups = sorted(kubelet.directory.glob("claims/*/*.snap"))
        self.assertEqual(len(backups), 2, "backup.keep")

        preparation = [line for line in documented("Back up and restore").splitlines() if "kubectl exec" not in line]
        run("bash", "-e", "-c", "\n".join(preparation[:-1]), cwd=ROOT)
        reader = self.release.other_container("reader")
        newest = reader.execute("placement-backup", "list", "/backups").splitlines()[-1].split()[0]
        backup = base64.b64decode(reader.execute("base64", newest))
        self.release.await_log(0, "waiting: ")
        with self.assertRaisesRegex(CommandError, "backup"):
            self.release.container(0).execute("placement-member", "restore", stdin=backup[:-100])
        self.release.container(0).execute("placement-member", "restore", stdin=backup)
        self.assert_replaced(0, 1, 2)
        with self.assertRaisesRegex(CommandError, "a restore needs an empty volume"):
            self.release.container(0).execute("placement-member", "restore", stdin=backup)
        # A restored cluster has a new id.
        self.writer.cluster_ids.clear()
        self.writer.start()
