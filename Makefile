# Builds, runs and checks this repository. `make` alone lists the targets.
# The targets share the release profile's dependencies, so each is compiled once.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# Cargo uses all CPUs, and its builds must not overlap.
.NOTPARALLEL:
MAKEFLAGS += --no-print-directory --no-builtin-rules

CARGO ?= cargo
TARGET_DIR := $(abspath $(or $(CARGO_TARGET_DIR),target))
FLAGS := --release --locked --workspace
# Running, testing and the demos use the quick build, unless PROFILE=release. Only intermediate files are shared with
# the optimized one, so that a quick binary never lands in target/release.
# The benchmarks never use it.
ifneq ($(filter bench%,$(MAKECMDGOALS)),)
export PROFILE := release
endif
ifeq ($(origin PROFILE),command line)
$(if $(filter-out quick release,$(PROFILE)),$(error PROFILE is quick or release, not $(PROFILE)))
endif
ifeq ($(PROFILE),release)
RUN_FLAGS := $(FLAGS)
BINARIES := $(TARGET_DIR)/release
else
QUICK := $(FLAGS) --config .config/quick.toml --config 'build.build-dir="$(TARGET_DIR)"'
# The simulations need this feature. It does nothing unless a test plants a mutant.
RUN_FLAGS := $(QUICK) --features mutants/plantable --target-dir "$(TARGET_DIR)/quick"
BINARIES := $(TARGET_DIR)/quick/release
endif
# The commit of the last release, whose programs must keep working.
RELEASE := 3300334a
PUBLIC_CRATES := placement-client placement-broker protocol consensus storage replica
CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/placement-center
TOOLS := $(CACHE)/tools
export PATH := $(PATH):$(TOOLS)/bin
PROGRAMS := placement-center placement-ctl placement-agent
PREFIX ?= $(if $(filter 0,$(shell id -u)),/usr/local,$(HOME)/.local)
# Not every shell expands the tilde in PREFIX=~/opt.
BINDIR = $(DESTDIR)$(patsubst ~/%,$(HOME)/%,$(PREFIX)/bin)
CONF ?= config/placement-center.toml
FUZZ_SECONDS ?= 60
# Rustdoc output is for contributors: it includes private items and may link to them.
RUSTDOC_LINTS := -D warnings --allow rustdoc::private_intra_doc_links
CARGO_TEST = PLACEMENT_BINARIES="$(BINARIES)" $(CARGO) test $(RUN_FLAGS)
NEXTEST = PLACEMENT_BINARIES="$(BINARIES)" $(CARGO) nextest run $(RUN_FLAGS) --status-level pass --color never
# grpc would log each certificate that a test has refused as "Corruption detected".
UNITTEST = GRPC_VERBOSITY=NONE PLACEMENT_BINARIES="$(BINARIES)" \
    bin/python.sh python tests/harness/parallel.py tests/clients/python
quote = '$(subst ','\'',$(1))'
SUITES = skips=$$(tests/privileges.sh) && export skips && python3 tests/harness/suites.py
# $(call rust_suite,TESTS_PER_CPU,SELECTION) is a command for SUITES.
rust_suite = $(call quote,$(NEXTEST) --test-threads $$(($(1) * $$(nproc))) --run-ignored all $(2) -- $$skips)
documentation_suite = documentation $(call quote,$(CARGO_TEST) --doc --quiet -- $(1))
# A test takes its suite from its module: `slow` or `stress`.
SLOW := test(/(^|::)slow::/)
STRESS := test(/(^|::)stress::/)
SCRIPTS := $(wildcard bin/*.sh tests/*.sh tests/*/*.sh .ci/run packaging/debian/p*)
SCRIPTS += $(wildcard packaging/container/*.sh example/*/*.sh)
SCRIPTS += $(wildcard tests/center/*/*.sh tests/etcd/*/*.sh tests/packaging/*/*.sh)
PYTHON := $(wildcard benches/*/*.py example/*/*.py tests/*/*.py tests/*/*/*.py src/python/*.py src/python/*/*.py)
KAFKA_MANIFEST := --manifest-path example/kafka/Cargo.toml
KAFKA_FLAGS := $(KAFKA_MANIFEST) --release --locked --target-dir "$(TARGET_DIR)/kafka"
KAFKA_BASELINE := $(TARGET_DIR)/kafka-$(RELEASE)/kafka-example
# Debian keeps the sources of Go libraries here.
GO := CGO_ENABLED=0 GO111MODULE=off GOPATH=/usr/share/gocode go
# The tests of the examples run the binaries of PROFILE.
EXAMPLE_TESTS = BINARIES="$(BINARIES)" PATH="$$PATH:/usr/sbin" bin/python.sh python
KAFKA_TESTS = KAFKA="$(TARGET_DIR)/kafka/release/kafka-example" KAFKA_CLIENTS="$(TOOLS)/kafka-clients" \
    KAFKA_BASELINE="$(KAFKA_BASELINE)" \
    EXTRA_PYTHONPATH="$(TOOLS)/kafka-clients/python" $(EXAMPLE_TESTS)

.PHONY: help setup build examples dist server run cluster cluster-stop demo demo-stop demo-redis demo-redis-stop \
	test-programs test test-all test-long corruption-test upgrade-test semver-test console-test installation-test \
	api-test compat-test chart-test redis-test workflow-test fuzz check fix bench bench-control bench-redis deny \
	advisories clean agent-test postgres-test demo-mqtt demo-mqtt-stop lookup-test install uninstall needs-conda \
	demo-workers demo-workers-stop bench-agent dns-test systemd-test manual reference release redis-tools \
	python-stubs test-tools stress-test bench-broker bench-elastic programs kafka kafka-tools kafka-test demo-kafka \
	demo-kafka-stop bench-kafka kafka-check old-tests bench-wide

##@ First steps

run: server ## start one server; ARGS="--grpc-port=9000" adds flags, CONF=FILE selects the configuration
	@$(if $(QUICK),echo "run: this is the quick build; measure and deploy that of make build" >&2)
	@exec "$(BINARIES)/placement-center" --conf=$(call quote,$(CONF)) $(ARGS)

test: export PLACEMENT_TEST_SMALL_WAL = 1
test: test-tools ## run the unit, system and Python tests; ARGS=name selects by name, also among the stress tests
ifneq ($(filter test_%,$(firstword $(ARGS))),)
	@$(SUITES) Python $(call quote,$(UNITTEST) $(ARGS))
else
	@$(SUITES) $(if $(ARGS),$(call documentation_suite,$(filter-out -%,$(ARGS)))) \
	    Rust $(call rust_suite,5,$(or $(ARGS),--filterset 'not ($(STRESS) | $(SLOW))')) \
	    $(if $(ARGS),,Python $(call quote,$(UNITTEST) --speed quick))
endif

programs: setup ## build all programs and examples into target/quick/release, the build that run and test use
	@$(CARGO) build $(RUN_FLAGS) --bins --examples

# A line that begins with `##@` is the title of a group, and `##` after a target describes it.
help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
	    /^[a-z-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

##@ Demos (they use the ports of make run, so start one at a time)

demo: programs ## start three members and six example brokers in three racks, to try out placement
	@bin/demo.sh start

demo-stop: ## stop the demo
	@bin/demo.sh stop

demo-kafka: kafka programs ## start one member and three brokers that speak Kafka's protocol; installs kcat
	@example/kafka/demo.sh start

demo-kafka-stop: ## stop the Kafka demo
	@example/kafka/demo.sh stop

demo-workers: needs-python programs ## start three members and four workers, and balance twelve jobs by their CPU load
	@example/workers/demo.sh start

demo-workers-stop: ## stop the demo of the workers
	@example/workers/demo.sh stop

demo-redis: ## start three members and three Redis servers under the agent, and show a failover; installs Redis
demo-redis: needs-redis programs
	@bin/python.sh true
	@example/redis/demo.sh start

demo-redis-stop: ## stop the Redis demo
	@example/redis/demo.sh stop

demo-mqtt: needs-mqtt programs ## start three members and three agents with one Mosquitto per shard; installs Mosquitto
	@example/mqtt/demo.sh start

demo-mqtt-stop: ## stop the MQTT demo
	@example/mqtt/demo.sh stop

cluster: programs ## start a local three-member cluster in the background
	@bin/cluster.sh start

cluster-stop: ## stop the local cluster and keep its data
	@bin/cluster.sh stop

##@ Install and package (the optimized build, which takes longer)

build: setup ## build the optimized programs into target/release
	@$(CARGO) build $(FLAGS) --bins

examples: setup ## build the optimized examples into target/release/examples
	@$(CARGO) build $(FLAGS) --examples

kafka: needs-kafka ## build the Kafka example into target/kafka/release; installs kcat
	@$(CARGO) build $(KAFKA_FLAGS)

# The directory is checked first: under sudo, the build would run again with root's toolchain and cache.
install: ## build the three programs and install them into PREFIX/bin; PREFIX is ~/.local, and /usr/local for root
	@mkdir -p "$(BINDIR)" 2>/dev/null && [[ -w "$(BINDIR)" ]] || \
	    { echo "install: cannot write to $(BINDIR): choose another PREFIX, or see docs/getting-started/install.md" >&2; exit 1; }
	@$(MAKE) build
	@install -m 755 $(foreach program,$(PROGRAMS),"$(TARGET_DIR)/release/$(program)") "$(BINDIR)"
	@echo "installed $(PROGRAMS) into $(BINDIR)"

uninstall: ## remove the three programs from PREFIX/bin
	@rm -fv $(foreach program,$(PROGRAMS),"$(BINDIR)/$(program)")

dist: needs-python build ## build a tar.gz, a Debian package and the Python wheel into target/dist
	@bin/dist.sh
	@bin/dist.sh wheel

release: needs-pgo build ## like dist, with a profile-guided server and the container image; needs rustup's llvm-tools
	@bin/pgo.sh
	@BIN="$(TARGET_DIR)/pgo/optimized/placement-center" AGENT="$(TARGET_DIR)/release/placement-agent" bin/dist.sh
	@bin/dist.sh wheel
	@bin/image.sh

##@ Develop

setup: ## install missing build dependencies (Debian) and compile RocksDB once
	@bin/setup.sh
	@bin/rocksdb.sh

check: ## check formatting, lints, documentation, shell scripts, JavaScript and Python; changes no files
check: needs-lint setup
	@$(CARGO) fmt --all --check
	@$(CARGO) fmt $(KAFKA_MANIFEST) --check
	@python3 tests/tidy/unformatted.py
	@$(CARGO) clippy $(RUN_FLAGS) --all-targets -- -D warnings
	@RUSTDOCFLAGS="$(RUSTDOC_LINTS)" $(CARGO) doc $(RUN_FLAGS) --no-deps --document-private-items --quiet
	@shellcheck $(SCRIPTS)
	@bin/check-console.sh
	@bin/python.sh ruff format --check --quiet $(PYTHON)
	@bin/python.sh ruff check --quiet $(PYTHON)
	@bin/python.sh mypy --no-error-summary $(PYTHON)

fix: setup ## format the code and apply automatic lint fixes
	@$(CARGO) fmt --all
	@$(CARGO) fmt $(KAFKA_MANIFEST)
	@$(CARGO) clippy $(RUN_FLAGS) --all-targets --fix --allow-dirty --allow-staged
	@$(CARGO) fmt --all
	@bin/python.sh ruff check --quiet --fix-only $(PYTHON)
	@bin/python.sh ruff format --quiet $(PYTHON)

reference: test-programs ## regenerate the manual's pages of commands and settings from the programs' help
	@PLACEMENT_BINARIES="$(BINARIES)" bin/python.sh python tests/clients/python/reference.py

manual: ## build the manual as a site in target/manual/site and check its links; installs mdBook from conda-forge
	@bin/conda.sh "$(TARGET_DIR)/mdbook" mdbook=0.5 mdbook-mermaid=0.17 lychee=0.23
	@PATH="$(TARGET_DIR)/mdbook/bin:$$PATH" bin/manual.sh "$(TARGET_DIR)"

kafka-check: needs-sarama ## lint the Kafka example and its client in Go; installs Go
	@$(CARGO) clippy $(KAFKA_FLAGS) --all-targets -- -D warnings
	@diff tests/kafka/sarama.go <(gofmt tests/kafka/sarama.go)
	@$(GO) vet tests/kafka/sarama.go

deny: ## check the licenses and sources of the dependencies
	@bin/cargo-tool.sh "$(TOOLS)" deny
	@$(CARGO) deny --locked --workspace --config .deny.toml check bans licenses sources

advisories: ## check the dependencies against the RustSec database
	@bin/cargo-tool.sh "$(TOOLS)" deny
	@$(CARGO) deny --locked --workspace --config .deny.toml check advisories

workflow-test: ## check the hosted workflows; installs actionlint from conda-forge
	@bin/conda.sh "$(TARGET_DIR)/actionlint" actionlint=1.7
	@"$(TARGET_DIR)/actionlint/bin/actionlint" .github/workflows/*.yml

clean: ## remove the build output
	@$(CARGO) clean

##@ More tests

test-all: ## run every suite and print a table of the results; it resumes, and ARGS="suite ..." selects some
	@MAKE="$(MAKE)" tests/all.sh "$(TARGET_DIR)/test-all" $(ARGS)

stress-test: test-tools ## run what make test leaves out: longer tests, doc tests, sweeps, scale and memory
	@$(if $(ARGS),,export PLACEMENT_TEST_SMALL_WAL=1 && $(SUITES) \
	    Rust $(call rust_suite,4,--filterset '$(SLOW)') \
	    Python $(call quote,$(UNITTEST) --speed slow) $(call documentation_suite))
	@$(SUITES) Rust $(call rust_suite,2,--filterset '$(STRESS)$(if $(ARGS), | $(SLOW))' $(ARGS))

test-long: setup ## simulate thousands of seeds and every mutant, optimized; ARGS=name runs one of these tests
	@$(CARGO) test $(FLAGS) --test simulation -- --ignored --nocapture $(ARGS)
	@$(CARGO) test --release --locked -p controller --lib -- --ignored --nocapture \
	    $(or $(ARGS),closed_loop:: jobs:: outages::)
	@$(CARGO_TEST) --lib -- --ignored --nocapture $(or $(ARGS),no_record_is_lost keys_keep_their_order states_survive \
	    answers_stay_linearizable false_signs relayed_writes racks_and_sites true_and_false_silence \
	    compacted_logs_keep versions_never_answer)
	@$(if $(ARGS),,SIM_SEEDS=5000 $(CARGO_TEST) --tests -- core::tests::slow::one_leader partitions::slow::failsafe_mode_adds \
	    slow_consumers::every_shard consumer_statuses::slow::warnings_ deletions::slow::no_child)
	@$(if $(ARGS),,$(MAKE) test ARGS="--ignore-default-filter every_mutant_is_found every_fault_that_is_put_back")
	@$(if $(ARGS),,$(MAKE) test ARGS="--ignore-default-filter no_offset_goes_back")
	@$(if $(ARGS),,$(MAKE) test ARGS="--ignore-default-filter broker::silence_calm::")

corruption-test: test-programs ## flip bytes across the files of a killed member, FLIPS per file (20); takes minutes
	@CORRUPTION_FLIPS=$(or $(FLIPS),20) $(CARGO_TEST) --test system -- --nocapture corruption::sweep::

upgrade-test: ## upgrade from the last release, roll back, run its samples and old-tests; OLD=path names its server
upgrade-test: $(if $(ARGS),,needs-redis needs-mqtt) test-programs
	@tests/release/upgrade.sh "$(CACHE)/releases" "$(BINARIES)" $(or $(OLD),$(RELEASE)) \
	    -- $(or $(QUICK),$(FLAGS)) -- $(RUN_FLAGS) -- $(ARGS)
	@$(if $(ARGS),,tests/release/examples.sh $(RELEASE) $(RUN_FLAGS))
	@$(if $(ARGS),,bin/python.sh tests/release/samples.sh $(RELEASE) "$(BINARIES)")
	@$(if $(ARGS),,$(MAKE) old-tests)

old-tests: test-tools ## run the system tests of the last release against this build's programs
	@CARGO="$(CARGO)" python3 tests/release/old_tests.py $(RELEASE) "$(TARGET_DIR)" "$(BINARIES)" $(ARGS)

semver-test: setup ## compare the Rust API of the public crates with the last release
	@bin/cargo-tool.sh "$(TOOLS)" semver-checks
	@tests/release/semver.sh "$(TARGET_DIR)" $(RELEASE) $(PUBLIC_CRATES)

api-test: test-programs ## test every HTTP route with generated requests (schemathesis); takes minutes
	@tests/center/api/install.sh
	@$(CARGO_TEST) --test system -- --include-ignored --nocapture api::

console-test: ## test the console in a headless browser; screenshots go to target/console-screenshots
console-test: needs-browser test-programs
	@$(CARGO_TEST) --test system -- --include-ignored --nocapture $(or $(ARGS),console::)

agent-test: test-programs ## test the agent through 50 elections, with 10,000 replicas, on a busy machine and in pools
	@$(CARGO_TEST) --test system -- --ignored --nocapture --test-threads 1 \
	    $(or $(ARGS),agent::long:: clients::rust::pool::)

fuzz: setup ## fuzz every decoder for FUZZ_SECONDS (60) each; ARGS=name selects one; see docs/internals/testing.md
	@bin/cargo-tool.sh "$(TOOLS)" fuzz
	@bin/fuzz.sh $(FUZZ_SECONDS) $(ARGS)

##@ Tests with other software

installation-test: ## test the documents, packages and monitoring files; installs Prometheus, zsh and fish
installation-test: needs-installation test-programs
	@$(CARGO_TEST) --test system -- --include-ignored $$(tests/privileges.sh) $(or $(ARGS),installation::)
	@$(if $(ARGS),,PLACEMENT_BINARIES="$(BINARIES)" bin/python.sh python tests/clients/python/installation.py)

systemd-test: ## run the package and its guides on machines with a live systemd, as root; installs systemd-nspawn
	@reason=$$(tests/systemd/run.sh 2>&1) || { echo "systemd-test: skipped: $$reason"; exit; }; \
	$(MAKE) needs-systemd test-programs; \
	tests/systemd/run.sh "$(TARGET_DIR)/systemd" "$(BINARIES)" $(RELEASE) $(addprefix -k ,$(ARGS))

chart-test: CHART_TOOLS ?= $(TARGET_DIR)/kubernetes
chart-test: ## run the Helm chart and the Compose file in namespaces, as root; installs Kubernetes
chart-test: needs-conda needs-chart test-programs
	@tests/packaging/kubernetes/install.sh "$(abspath $(CHART_TOOLS))"
	@tests/packaging/kubernetes/run.sh "$(CHART_TOOLS)" "$(BINARIES)" $(addprefix -k ,$(ARGS))

compat-test: COMPAT_DIR ?= $(TARGET_DIR)/compat
compat-test: ## run kube-apiserver and RabbitMQ against three members; installs both from conda-forge
compat-test: needs-conda test-programs
	@tests/etcd/compat/install.sh "$(abspath $(COMPAT_DIR))"
	@COMPAT_DIR="$(abspath $(COMPAT_DIR))" $(CARGO_TEST) --test system -- --ignored --nocapture --test-threads 1 compat::

kafka-test: ## lint the Kafka example, and test it with seven clients, faults and upgrades; installs them
kafka-test: $(if $(ARGS),,kafka-check) needs-kafka $(KAFKA_BASELINE) kafka-tools programs
	@$(KAFKA_TESTS) tests/kafka/kafka_tests.py $(ARGS)

redis-test: ## test Redis under the agent's driver and under the example's hooks; installs servers and clients
redis-test: redis-tools test-programs
	@tests/redis/run.sh "$(BINARIES)" $(ARGS)

postgres-test: ## test PostgreSQL under the agent through ARGS (20) faults, as root; installs PostgreSQL
postgres-test: needs-postgres test-programs
	@$(EXAMPLE_TESTS) tests/postgres/faults.py $(ARGS)
	@$(if $(ARGS),,$(EXAMPLE_TESTS) tests/postgres/hazards.py)

lookup-test: ## find leaders with dig, redis-cli, HAProxy and Mosquitto's clients, as root; installs them
lookup-test: needs-redis needs-postgres needs-mqtt needs-lookup test-programs
	@$(EXAMPLE_TESTS) tests/placement/lookup/clients.py $(ARGS)

dns-test: ## run CoreDNS, dnsmasq and HAProxy against a center through partitions, as root; installs them
dns-test: needs-conda needs-redis needs-lookup test-programs
	@bin/conda.sh "$(TARGET_DIR)/coredns" coredns
	@export PATH="$$PATH:$(TARGET_DIR)/coredns/bin" && $(EXAMPLE_TESTS) tests/placement/lookup/outages.py $(ARGS)

##@ Benchmarks

bench: setup ## benchmark against etcd and print the table in docs/reference/benchmarks.md; ARGS="--quick" for a short run
	@$(CARGO) bench --profile release --locked --workspace --bench compare -- $(ARGS)

bench-wide: ## time every feature through each interface, the worst ratios first; ARGS="--only REGEX" selects lines
bench-wide: needs-test $(if $(PLACEMENT_BINARIES),,build) $(if $(KAFKA),,kafka)
	@PLACEMENT_BINARIES="$(or $(PLACEMENT_BINARIES),$(BINARIES))" \
	    KAFKA="$(or $(KAFKA),$(TARGET_DIR)/kafka/release/kafka-example)" \
	    EXTRA_PYTHONPATH="$(CURDIR)/benches:$(CURDIR)/tests/clients/python:$(CURDIR)/tests/kafka" \
	    bin/python.sh python -m wide $(ARGS)

bench-control: setup ## benchmark placement: failover, heartbeats, planner, load balancing; takes minutes
	@$(CARGO) bench --profile release --locked --workspace --bench control -- $(ARGS)
	@$(CARGO) bench --profile release --locked --workspace --bench planner -- --large --rounds 1
	@$(CARGO) bench --profile release --locked --workspace --bench load

bench-broker: setup ## benchmark the broker library beside 0.4.0's example and NATS, idle replicas and copy rates
	@tests/release/examples.sh 754ee18 $(FLAGS)
	@$(CARGO) bench --profile release --locked --workspace --bench broker -- \
	    --baseline "$(TARGET_DIR)/release/examples/broker-754ee18" $(ARGS)
	@$(if $(ARGS),,$(CARGO) bench --profile release --locked --workspace --bench waits)

bench-kafka: ## benchmark the Kafka example beside the last release's and the disk's limit; ARGS selects a part
bench-kafka: needs-kafka $(KAFKA_BASELINE) kafka-tools programs
	@$(KAFKA_TESTS) tests/kafka/kafka_bench.py $(ARGS)
	@$(KAFKA_TESTS) tests/kafka/kafka_bench_compaction.py $(ARGS)

bench-elastic: build examples ## benchmark splits, consumer groups, and a failover with 100,000 sealed shards
	@$(CARGO) bench --profile release --locked --workspace --bench elastic -- $(ARGS)

bench-agent: build ## measure what it costs the agent to measure 300 shards
	@PLACEMENT_BINARIES="$(TARGET_DIR)/release" $(CARGO) bench --profile release --locked --workspace --bench agent

bench-redis: ## run Redis under the agent and under Sentinel through random faults; ARGS=1-100 are the seeds
bench-redis: redis-tools test-programs
	@$(EXAMPLE_TESTS) tests/redis/oracle.py $(ARGS)

# The remaining targets are steps of those above, and are not listed.

# What one target needs beyond the build. List it first, so that anything missing is named before compiling.
needs-%:
	@bin/setup.sh $*

needs-conda:
	@bin/conda.sh

server: setup
	@$(CARGO) build $(RUN_FLAGS) --no-default-features --bin placement-center

# The programs that the system tests start. With the test binaries, so that both have the same features.
test-programs: needs-test setup
	@$(CARGO) build $(RUN_FLAGS) --bins --examples --tests

# Writing them below src/ makes Cargo link the programs again, which must not happen while tests run.
python-stubs:
	@bin/python.sh true

# The ignored tests that run are the privileged ones (.config/nextest.toml), if this machine allows them.
# PLACEMENT_SERVER_BIN names another server, such as a packaged one.
test-tools: needs-test python-stubs test-programs
	@bin/cargo-tool.sh "$(TOOLS)" nextest

redis-tools: needs-redis needs-redis-clients
	@tests/redis/install.sh "$(TOOLS)"

kafka-tools: needs-kafka-clients needs-sarama kafka
	@tests/kafka/install.sh "$(TOOLS)/kafka-clients"
	@$(GO) build -o "$(TOOLS)/kafka-clients/sarama" tests/kafka/sarama.go

# The Kafka example of a release. It shares the compiled dependencies, so `make kafka` must follow.
$(TARGET_DIR)/kafka-%/kafka-example:
	@mkdir -p "$(@D)/sources"
	@git archive $* | tar --extract --directory "$(@D)/sources"
	@cd "$(@D)/sources" && $(CARGO) build $(KAFKA_FLAGS)
	@cp "$(TARGET_DIR)/kafka/release/kafka-example" "$@"
