# Builds, runs and checks this repository. `make` alone lists the targets.
# Tests and lints use the dev profile, everything else the release profile. Both link one RocksDB (bin/rocksdb.sh).

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory --no-builtin-rules

CARGO ?= cargo
FLAGS := --release --locked
# `make test PROFILE=release` tests the optimized build.
PROFILE ?= dev
TEST_FLAGS := --profile $(PROFILE) --locked --workspace
CONF ?= config/placement-center.toml
FUZZ_SECONDS ?= 60
# Rustdoc output is for contributors: it includes private items and may link to them.
RUSTDOC_LINTS := -D warnings --allow rustdoc::private_intra_doc_links
# Test binaries with ignored tests that need privileges, and those among their ignored tests that need extra packages.
PRIVILEGED := --test cluster --test full_disk --test power_fail --test installation
NEEDS_PACKAGES := --skip monitoring:: --skip zsh_and_fish
# Two tests per CPU, because most of them wait for elections, leases and timeouts. They run at the niceness of the
# server's password thread, which the other tests would otherwise starve.
NEXTEST = nice -n 10 $(CARGO) nextest run $(subst --profile,--cargo-profile,$(TEST_FLAGS)) \
	--test-threads $$((2 * $$(nproc)))
SCRIPTS := $(wildcard bin/*.sh tests/*.sh tests/api/*.sh tests/compat/*.sh .ci/run packaging/debian/p*)
SCRIPTS += $(wildcard packaging/container/*.sh tests/kubernetes/*.sh)
SCRIPTS += $(wildcard example/redis/*.sh tests/agent/*.sh)
PYTHON := $(wildcard example/*/*.py tests/*/*.py)
# The tests of example/redis run the binaries of PROFILE.
REDIS_TESTS = BINARIES="$(or $(CARGO_TARGET_DIR),target)/$(PROFILE:dev=debug)" PATH="$$PATH:/usr/sbin" bin/python.sh python

.PHONY: help setup build examples dist run cluster cluster-stop demo demo-stop demo-redis demo-redis-stop \
	test test-long corruption-test upgrade-test console-test installation-test api-test compat-test chart-test \
	redis-test fuzz check fix bench bench-control bench-redis deny clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

setup: ## install missing build dependencies (Debian) and compile RocksDB once
	@bin/setup.sh
	@bin/rocksdb.sh

build: setup ## build the binaries into target/release
	@$(CARGO) build $(FLAGS) --package cmd --bins

examples: setup ## build the example programs into target/release/examples
	@$(CARGO) build $(FLAGS) --package cmd --package examples --examples

dist: build ## build a tar.gz and a Debian package into target/dist
	@bin/dist.sh

run: setup ## start one server; ARGS="--grpc-port=9000" adds flags, CONF=FILE selects the configuration
	@$(CARGO) run $(FLAGS) --package cmd --bin placement-center -- --conf=$(CONF) $(ARGS)

cluster: build ## start a local three-member cluster in the background
	@bin/cluster.sh start

cluster-stop: ## stop the local cluster and keep its data
	@bin/cluster.sh stop

demo: build examples ## start three members and six example brokers in three racks, to try out placement
	@bin/demo.sh start

demo-stop: ## stop the demo
	@bin/demo.sh stop

demo-redis: build ## start three members and three Redis servers under placement-agent; installs Redis
	@bin/setup.sh redis
	@bin/python.sh true
	@example/redis/demo.sh start

demo-redis-stop: ## stop the Redis demo
	@example/redis/demo.sh stop

# Build the binaries first, or the first test to need them would do so within its own timeout. The second run covers the
# privileged tests that tests/privileges.sh finds this machine to allow.
test: setup ## run the tests; ARGS=name runs those whose name contains it
	@bin/setup.sh test
	@bin/python.sh true
	@$(CARGO) build $(TEST_FLAGS) --bins --examples
	@skips=$$(tests/privileges.sh); status=0; \
	if $(CARGO) nextest --version >/dev/null 2>&1; then \
	    $(CARGO) test $(TEST_FLAGS) --doc --quiet $(ARGS) || status=$$?; \
	    run="$(NEXTEST) --no-tests=warn"; \
	else \
	    run="$(CARGO) test $(TEST_FLAGS) --no-fail-fast"; \
	fi; \
	$$run $(ARGS) || status=$$?; \
	$$run $(PRIVILEGED) $(ARGS) -- --ignored $(NEEDS_PACKAGES) $$skips || status=$$?; \
	exit $$status

test-long: setup ## simulate 1,000 seeds and every mutant, optimized; ARGS=name runs one of these tests
	@$(CARGO) test $(FLAGS) --package simulator --test seeds --test mutants -- --ignored --nocapture $(ARGS)

corruption-test: setup ## flip bytes across the files of a killed member, FLIPS per file (20); takes minutes
	@CORRUPTION_FLIPS=$(or $(FLIPS),20) $(CARGO) test $(TEST_FLAGS) --test corruption -- --nocapture sweep::

console-test: setup ## test the console in a headless browser; screenshots go to target/console-screenshots
	@bin/setup.sh browser
	@$(CARGO) test $(TEST_FLAGS) --test console -- --include-ignored --nocapture $(ARGS)

installation-test: setup ## test the documents, packages and monitoring files; installs Prometheus, zsh and fish
	@bin/setup.sh installation
	@$(CARGO) test $(TEST_FLAGS) --test installation -- --include-ignored $$(tests/privileges.sh) $(ARGS)

upgrade-test: setup ## upgrade three members one at a time under load; OLD=path names the released server
	@bin/setup.sh test
	@test -f "$(OLD)" || { echo "upgrade-test: OLD=path must name a released placement-center binary" >&2; exit 2; }
	@OLD="$(abspath $(OLD))" $(CARGO) test $(TEST_FLAGS) --test release -- --ignored --nocapture upgrade::

api-test: setup ## test every HTTP route with generated requests (schemathesis); takes minutes
	@tests/api/install.sh
	@$(CARGO) test $(TEST_FLAGS) --test api -- --include-ignored --nocapture

compat-test: COMPAT_DIR ?= $(or $(CARGO_TARGET_DIR),target)/compat
compat-test: setup ## run kube-apiserver and RabbitMQ against three members; installs both from conda-forge
	@tests/compat/install.sh "$(abspath $(COMPAT_DIR))"
	@$(CARGO) build $(TEST_FLAGS) --bins
	@COMPAT_DIR="$(abspath $(COMPAT_DIR))" $(CARGO) test $(TEST_FLAGS) --test compat -- --ignored --nocapture --test-threads 1

chart-test: TARGET_DIR = $(or $(CARGO_TARGET_DIR),target)
chart-test: CHART_TOOLS ?= $(TARGET_DIR)/kubernetes
chart-test: setup ## run the Helm chart and the Compose file in namespaces, as root; installs Kubernetes
	@bin/setup.sh chart
	@tests/kubernetes/install.sh "$(abspath $(CHART_TOOLS))"
	@$(CARGO) build $(TEST_FLAGS) --bins
	@tests/kubernetes/run.sh "$(CHART_TOOLS)" "$(TARGET_DIR)/$(PROFILE:dev=debug)" $(addprefix -k ,$(ARGS))

redis-test: setup ## test failover, drain and replacement of Redis under the agent, in namespaces; installs Redis
	@bin/setup.sh redis
	@$(CARGO) build $(TEST_FLAGS) --bins
	@$(REDIS_TESTS) tests/redis/lifecycle.py $(ARGS)

fuzz: setup ## fuzz every decoder for FUZZ_SECONDS (60) each; ARGS=name selects one; see docs/testing.md
	@if ! $(CARGO) fuzz --version >/dev/null 2>&1; then \
	    echo "fuzz: cargo-fuzz is not installed; \`cargo install cargo-fuzz --locked\` installs it"; exit 1; \
	fi
	@for target in $(or $(ARGS),$(shell cd fuzz && ls corpus)); do \
	    mkdir -p fuzz/target/corpus/$$target; \
	    RUSTC_BOOTSTRAP=1 $(CARGO) fuzz run --sanitizer none $$target \
	        $(or $(FUZZ_INPUT),fuzz/target/corpus/$$target fuzz/corpus/$$target) \
	        -- -max_total_time=$(FUZZ_SECONDS) -timeout=10 -rss_limit_mb=2048; \
	done

check: setup ## check formatting, lints, documentation, shell scripts, JavaScript and Python; changes no files
	@$(CARGO) fmt --all --check
	@$(CARGO) clippy $(TEST_FLAGS) --all-targets -- -D warnings
	@RUSTDOCFLAGS="$(RUSTDOC_LINTS)" $(CARGO) doc $(TEST_FLAGS) --no-deps --document-private-items --quiet
	@bin/setup.sh lint
	@shellcheck $(SCRIPTS)
	@bin/check-console.sh
	@bin/python.sh ruff format --check --quiet $(PYTHON)
	@bin/python.sh ruff check --quiet $(PYTHON)
	@bin/python.sh mypy --no-error-summary $(PYTHON)

fix: setup ## format the code and apply automatic lint fixes
	@$(CARGO) fmt --all
	@$(CARGO) clippy $(TEST_FLAGS) --all-targets --fix --allow-dirty --allow-staged
	@$(CARGO) fmt --all
	@bin/python.sh ruff check --quiet --fix-only $(PYTHON)
	@bin/python.sh ruff format --quiet $(PYTHON)

bench: setup ## benchmark against etcd and print the table in docs/benchmarks.md; ARGS="--quick" for a short run
	@$(CARGO) bench --profile release --locked --bench compare -- $(ARGS)

bench-control: setup ## benchmark placement: failover, heartbeats, planner, load balancing; takes minutes
	@$(CARGO) bench --profile release --locked --bench control -- $(ARGS)
	@$(CARGO) bench --profile release --locked --bench planner -- --large --rounds 1
	@$(CARGO) bench --profile release --locked --bench load

bench-redis: setup ## compare the failover of Redis under the agent and under Sentinel; takes minutes
	@bin/setup.sh redis
	@$(CARGO) build $(TEST_FLAGS) --bins
	@$(REDIS_TESTS) tests/redis/compare.py $(ARGS)

deny: ## check licenses, sources and advisories of the dependencies
	@if $(CARGO) deny --version >/dev/null 2>&1; then \
	    $(CARGO) deny --locked --workspace check --config .deny.toml; \
	else \
	    echo "deny: cargo-deny is not installed; \`cargo install cargo-deny --locked\` installs it"; exit 1; \
	fi

clean: ## remove the build output
	@$(CARGO) clean
