# Every way to build, run and check this repository. `make` alone lists them.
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
# The documentation is for those who work on the code: it shows private items and may link to them.
RUSTDOC_LINTS := -D warnings --allow rustdoc::private_intra_doc_links
SCRIPTS := $(wildcard bin/*.sh tests/*.sh tests/api/*.sh tests/compat/*.sh .ci/run packaging/debian/p*)

.PHONY: help setup build examples dist run cluster cluster-stop demo demo-stop \
	test test-long corruption-test upgrade-test console-test api-test compat-test \
	fuzz check fix bench bench-control deny clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

setup: ## install what the build needs (Debian) and compile RocksDB, unless that is done
	@bin/setup.sh
	@bin/rocksdb.sh

build: setup ## build the binaries into target/release
	@$(CARGO) build $(FLAGS) --package cmd --bins

examples: setup ## build the example programs into target/release/examples
	@$(CARGO) build $(FLAGS) --package cmd --package examples --examples

dist: build ## pack the programs: target/dist receives a tar.gz and a Debian package
	@bin/dist.sh

run: setup ## start one node; ARGS="--grpc-port=9000" adds flags, CONF=FILE names another configuration
	@$(CARGO) run $(FLAGS) --package cmd --bin placement-center -- --conf=$(CONF) $(ARGS)

cluster: build ## start three nodes on this machine, in the background
	@bin/cluster.sh start

cluster-stop: ## stop them; their data stays
	@bin/cluster.sh stop

demo: build examples ## start three nodes and six example brokers in three racks, to try cluster control
	@bin/demo.sh start

demo-stop: ## stop them
	@bin/demo.sh stop

# The programs first: a test that finds them missing has them built within its own time. Two tests for each processor:
# most of them wait for elections, leases and silence.
test: setup ## run every test; ARGS=name runs those whose name contains it
	@bin/setup.sh test
	@$(CARGO) build $(TEST_FLAGS) --bins --examples
	@if $(CARGO) nextest --version >/dev/null 2>&1; then \
	    $(CARGO) test $(TEST_FLAGS) --doc --quiet $(ARGS); \
	    $(CARGO) nextest run $(subst --profile,--cargo-profile,$(TEST_FLAGS)) --test-threads $$((2 * $$(nproc))) $(ARGS); \
	else \
	    $(CARGO) test $(TEST_FLAGS) --no-fail-fast $(ARGS); \
	fi

test-long: setup ## simulate 1,000 seeds and every mutant, optimized; ARGS=name runs one of these tests
	@$(CARGO) test $(FLAGS) --package simulator --test seeds --test mutants -- --ignored --nocapture $(ARGS)

corruption-test: setup ## flip bytes across the files of a killed member, FLIPS per file (20); some minutes
	@CORRUPTION_FLIPS=$(or $(FLIPS),20) $(CARGO) test $(TEST_FLAGS) --test corruption -- --nocapture sweep::

console-test: setup ## try the console in a headless browser; pictures in target/console-screenshots
	@bin/setup.sh browser
	@$(CARGO) test $(TEST_FLAGS) --test console -- --nocapture

upgrade-test: setup ## upgrade three members one at a time under load; OLD=path names the released server
	@bin/setup.sh test
	@test -f "$(OLD)" || { echo "upgrade-test: OLD=path must name a released placement-center binary" >&2; exit 2; }
	@OLD="$(abspath $(OLD))" $(CARGO) test $(TEST_FLAGS) --test release -- --ignored --nocapture upgrade::

api-test: setup ## try every route of the HTTP API with made-up requests (schemathesis, some minutes)
	@tests/api/install.sh
	@API_TEST=1 $(CARGO) test $(TEST_FLAGS) --test api -- --nocapture

compat-test: COMPAT_DIR ?= $(or $(CARGO_TARGET_DIR),target)/compat
compat-test: setup ## run kube-apiserver and RabbitMQ against three members; installs both from conda-forge
	@tests/compat/install.sh "$(abspath $(COMPAT_DIR))"
	@$(CARGO) build $(TEST_FLAGS) --bins
	@COMPAT_DIR="$(abspath $(COMPAT_DIR))" $(CARGO) test $(TEST_FLAGS) --test compat -- --ignored --nocapture --test-threads 1

fuzz: setup ## feed every decoder made-up input, FUZZ_SECONDS each (60); ARGS=name for one of them; see docs/testing.md
	@if ! $(CARGO) fuzz --version >/dev/null 2>&1; then \
	    echo "fuzz: cargo-fuzz is not installed; \`cargo install cargo-fuzz --locked\` installs it"; exit 1; \
	fi
	@for target in $(or $(ARGS),$(shell cd fuzz && ls corpus)); do \
	    mkdir -p fuzz/target/corpus/$$target; \
	    RUSTC_BOOTSTRAP=1 $(CARGO) fuzz run --sanitizer none $$target \
	        $(or $(FUZZ_INPUT),fuzz/target/corpus/$$target fuzz/corpus/$$target) \
	        -- -max_total_time=$(FUZZ_SECONDS) -timeout=10 -rss_limit_mb=2048; \
	done

check: setup ## formatting, lints, documentation, shell scripts; writes nothing
	@$(CARGO) fmt --all --check
	@$(CARGO) clippy $(TEST_FLAGS) --all-targets -- -D warnings
	@RUSTDOCFLAGS="$(RUSTDOC_LINTS)" $(CARGO) doc $(TEST_FLAGS) --no-deps --document-private-items --quiet
	@if command -v shellcheck >/dev/null; then shellcheck $(SCRIPTS); else echo "check: no shellcheck here, scripts not checked"; fi

fix: setup ## format, and repair what the lints can repair; writes
	@$(CARGO) fmt --all
	@$(CARGO) clippy $(TEST_FLAGS) --all-targets --fix --allow-dirty --allow-staged
	@$(CARGO) fmt --all

bench: setup ## measure against etcd, print the table of docs/benchmarks.md; ARGS="--quick" for a short look
	@$(CARGO) bench --profile release --locked --bench compare -- $(ARGS)

bench-control: setup ## measure cluster control: failover, heartbeats, planner; some minutes
	@$(CARGO) bench --profile release --locked --bench control -- $(ARGS)
	@$(CARGO) bench --profile release --locked --bench planner -- --large --rounds 1

deny: ## licences, sources and advisories of the dependencies
	@if $(CARGO) deny --version >/dev/null 2>&1; then \
	    $(CARGO) deny --locked --workspace check --config .deny.toml; \
	else \
	    echo "deny: cargo-deny is not installed; \`cargo install cargo-deny --locked\` installs it"; exit 1; \
	fi

clean: ## remove the build output
	@$(CARGO) clean
