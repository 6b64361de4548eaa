# All tasks for people and for the checks. `make` without a target lists them.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# Debian packages for builds, and further ones for tests and benchmarks.
BUILD_PACKAGES := g++ git libc-ares-dev libexpat1-dev libnghttp2-dev libsqlite3-dev pkg-config zlib1g-dev
SHIPPED_PACKAGES := $(BUILD_PACKAGES) binutils
# `make test` needs these for the C client and its summary. Debian 12, Debian 13 and Ubuntu 24.04 must all have them.
TEST_PACKAGES := gcc libprotobuf-c-dev libssl-dev openssl protobuf-c-compiler python3
SYSTEM_TEST_PACKAGES := btrfs-progs cadaver chromium curl dnsmasq-base dpkg-dev e2fsprogs fio fuse3 \
	golang-goprotobuf-dev groff-base iproute2 jq libgrpc++-dev libvips-tools litmus mount nftables nghttp2-client \
	protobuf-compiler protobuf-compiler-grpc python3-venv rclone rsync ruby-grpc sqlite3 xz-utils zsh
# For generating and compiling the Go client.
GO_PACKAGES := golang-go golang-google-grpc-dev golang-google-protobuf-dev
MOUNT_TEST_PACKAGES := bonnie++ dbench stress-ng
LINT_PACKAGES := git protobuf-compiler python3 python3-venv
PACKAGE_PACKAGES := dpkg-dev git python3 xz-utils
PACKAGE_TEST_PACKAGES := debootstrap gcc libc6-dev systemd-container
IMAGE_TEST_PACKAGES := curl debootstrap iproute2 iptables netavark podman python3-dotenv python3-yaml runc
BENCH_PACKAGES := curl golang-go golang-google-grpc-dev openssl
CLUSTER_BENCH_PACKAGES := $(GO_PACKAGES) openssl
# sshd is only unpacked, so the library that it needs, libwrap0, is listed here.
EVERYDAY_BENCH_PACKAGES := fuse3 iproute2 libwrap0 linux-perf openssh-client protobuf-compiler python3 python3-venv rclone sshfs
EFFICIENCY_BENCH_PACKAGES := gcc golang-go golang-google-grpc-dev iproute2 openssl protobuf-compiler python3 python3-venv
UPKEEP_BENCH_PACKAGES := iproute2 libxxhash0 python3 restic util-linux-extra
MESSAGE_BENCH_PACKAGES := golang-github-nats-io-go-nats-dev golang-go openssl

FORMATTED := Package.swift Sources Tests scripts/benchmarks scripts/compiler

# Must have the same value as in `scripts/compiler/prepare`, which explains it.
export SWIFT_DETERMINISTIC_HASHING := 1
# For tests that run Python and buf.
export BLOCKTREE_PYTHON := $(CURDIR)/.build/python/bin/python

.PHONY: help
help:
	@sed -n 's/^##@ \(.*\)/\n\1/p; s/^\([a-z0-9-]*\):.*## \(.*\)/  \1\t\2/p' $(MAKEFILE_LIST) | expand --tabs=25 | tail -n +2

# Benchmarks use programs built like releases: without assertions, and depending only on glibc and libgcc.
SHIPPED := .build/shipped/release
build-shipped := scripts/build-static .build/shipped
build-btbench := BLOCKTREE_BENCHMARKS=1 $(build-shipped) btbench btnode btrpc

##@ Everyday work

.PHONY: demo
demo: build ## Builds the programs, and runs a cluster of three nodes in a temporary directory.
	@scripts/demo

.PHONY: build
build: ## Builds the programs, btnode and btrpc, into .build/release.
	@scripts/install-packages $(BUILD_PACKAGES)
	scripts/swift build --target Programs

# The tests to run: a pattern for `swift test --filter`. It finds tests of both tiers.
FILTER ?=

# The test module that FILTER begins with, unless the pattern has alternatives.
filtered-module = $(if $(findstring |,$(value FILTER)),,$(filter $(notdir $(wildcard Tests/*/*Tests)),$(firstword $(subst ., ,$(FILTER)))))

.PHONY: build-tests
build-tests:
	@scripts/install-packages $(BUILD_PACKAGES) $(TEST_PACKAGES)
	scripts/build-tests $(filtered-module)

.PHONY: build-basic-tests
build-basic-tests:
	@scripts/install-packages $(BUILD_PACKAGES) $(TEST_PACKAGES)
	scripts/build-tests $$(scripts/basic-modules)

# With QUICK=1, seeds are fixed, and slow tests run only some seeds or cases. That is the default without a FILTER.
QUICK ?= $(if $(value FILTER),0,1)

.PHONY: test
test: $(if $(value FILTER),build-tests,build-basic-tests)
test: ## Runs the module tests and the end-to-end tests, or those that FILTER names. QUICK=0 runs all their cases.
	BLOCKTREE_QUICK=$(QUICK) scripts/test '$(or $(value FILTER),--basic)'

.PHONY: test-system
test-system: test-tools build-tests ## Runs all other tests: clusters, mounts, browsers, other languages, simulations.
	BLOCKTREE_QUICK=$(QUICK) scripts/test '$(or $(value FILTER),--system)'

# The checks run side by side, so the tools that they share are installed first.
.PHONY: lint
lint: ## Runs all static checks.
	@scripts/install-packages $(LINT_PACKAGES) $(GO_PACKAGES)
	@scripts/install-python
	@$(MAKE) --no-print-directory --jobs=$$(nproc) --output-sync check-schema check-format check-go check-python \
		check-browser check-defects check-english check-imports check-int128 check-lines check-links check-manifest \
		check-paths check-optimizer check-promises
	scripts/generate-reference --check
	scripts/check-generated

.PHONY: format
format: ## Formats Swift, Go, Python and JavaScript code.
	swift format format --in-place --parallel --recursive $(FORMATTED)
	@scripts/install-packages $(GO_PACKAGES)
	gofmt -l -w $$(git ls-files '*.go')
	@scripts/install-packages $(LINT_PACKAGES)
	@scripts/install-python
	scripts/check-python --format
	scripts/check-browser --format

.PHONY: generate
generate: ## Regenerates the generated code and the API reference from Schema.
	@scripts/install-packages $(BUILD_PACKAGES) $(GO_PACKAGES) protobuf-compiler python3
	scripts/generate-reference
	scripts/generate
	scripts/generate-go

.PHONY: command-reference
command-reference: ## Regenerates docs/commands.md from the help of the programs of `make build`.
	scripts/generate-commands .build/release > .build/commands.md
	mv .build/commands.md docs/commands.md

.PHONY: update-packages
update-packages: ## Updates the Swift packages to the newest versions that Package.swift allows, and records these.
	swift package update
	scripts/pin-packages --record

.PHONY: clean
clean: ## Removes all that was built.
	rm -rf .build

##@ More tests

.PHONY: test-tools
test-tools: ## Installs the tools of the system tests, and lists what this machine still lacks.
	@scripts/install-test-tools $(BUILD_PACKAGES) $(TEST_PACKAGES) $(SYSTEM_TEST_PACKAGES) $(GO_PACKAGES)

.PHONY: ci-packages
ci-packages:
	@scripts/install-packages libjemalloc2 $(BUILD_PACKAGES) $(LINT_PACKAGES) $(TEST_PACKAGES) $(SYSTEM_TEST_PACKAGES) \
		$(GO_PACKAGES)

SANITIZER ?= address

.PHONY: test-sanitized
test-sanitized: ## Runs the end-to-end tests and others under Address Sanitizer, or with SANITIZER=thread to find races.
	@scripts/install-packages $(BUILD_PACKAGES) $(TEST_PACKAGES)
	BLOCKTREE_QUICK=$(QUICK) scripts/test-sanitized '$(SANITIZER)' '$(value FILTER)'

.PHONY: test-bench
test-bench: test-tools ## Builds btbench, and tests that the benchmarks run.
	BLOCKTREE_BENCHMARKS=1 scripts/build-tests BenchmarkTests
	BLOCKTREE_BENCHMARKS=1 scripts/test '^BenchmarkTests\.'

.PHONY: test-mount
test-mount: test-tools ## Runs real programs in mounted folders for an hour, to find rare faults.
	@scripts/install-packages $(MOUNT_TEST_PACKAGES)
	scripts/build-tests
	BLOCKTREE_SOAK=1 MOUNT_JOBS=all scripts/test '^(Cluster|Interop)Tests\.Mount'

# The node that `make test-library` calls. Empty for that of `make build`.
BTNODE ?=

.PHONY: test-library
test-library: ## Builds another package that depends on our libraries by version, and calls a node with it.
	@scripts/install-packages $(BUILD_PACKAGES)
	$(if $(BTNODE),,scripts/swift build --product btnode)
	scripts/test-library '$(or $(BTNODE),.build/release/btnode)'

.PHONY: test-plain
test-plain: ## Runs plain `swift build`, `swift run btnode demo` and `swift test` in a new clone of the last commit.
	@scripts/install-packages $(BUILD_PACKAGES) $(TEST_PACKAGES)
	scripts/test-plain

.PHONY: test-fresh
test-fresh: ## Runs `make demo` and `make test` of the last commit on a minimal Debian 13, as a new user. Needs root.
	@scripts/install-packages debootstrap git
	scripts/test-fresh

# A folder with btnode and btrpc of the previous release, such as the .build/release that `make build` creates there.
FORMER ?=

.PHONY: test-upgrade
test-upgrade: ## Upgrades a domain in use, node by node, from the programs of the previous release in FORMER=DIR.
	@[ -x '$(FORMER)/btnode' ] && [ -x '$(FORMER)/btrpc' ] || \
		{ echo 'make test-upgrade FORMER=DIR: the folder needs the btnode and btrpc of the previous release' >&2; exit 1; }
	@scripts/install-packages $(BUILD_PACKAGES) $(TEST_PACKAGES) fuse3
	scripts/build-tests
	BLOCKTREE_FORMER_PROGRAMS="$$(realpath '$(FORMER)')" scripts/test '^ClusterTests\.UpgradeTests'

# A factor for the number of seeds, and for the number of runs of the cluster tests.
SOAK ?= 10

.PHONY: soak
soak: test-tools
soak: ## Runs all tests in their long variants, random ones with SOAK=10 times as many seeds, clusters as often: hours.
	scripts/generate --check
	scripts/generate-go --check
	BLOCKTREE_BENCHMARKS=1 scripts/build-tests
	BLOCKTREE_SOAK=1 scripts/test --basic
	BLOCKTREE_SOAK=1 scripts/test --system
	for round in $$(seq 2 $(SOAK)); do BLOCKTREE_SOAK=1 scripts/test '^(Cluster|Security)Tests\.'; done
	BLOCKTREE_SOAK=$(SOAK) scripts/test '^(Actors|DiscoverySimulation|Filesystem|Inodes|Linearizability|Raft)Tests\.'
	BLOCKTREE_SOAK=$(SOAK) scripts/test '^(RaftSimulation|Replication|Routes|SectorStore|Sectors)Tests\.'
	BLOCKTREE_SOAK=$(SOAK) scripts/test '^SecurityTests\.FilePromiseTests'

##@ Releases

.PHONY: release
release: ## Builds the programs as they are shipped, without assertions and with separate symbols, into .build/shipped/release.
	@scripts/install-packages $(SHIPPED_PACKAGES)
	$(build-shipped) btnode btrpc

.PHONY: package
package: ## Makes a Debian package, an archive for other systems, and their checksums, in .build/package.
	@scripts/install-packages $(SHIPPED_PACKAGES) $(PACKAGE_PACKAGES)
	$(build-shipped) btnode btrpc
	scripts/package $(SHIPPED) .build/shipped/checkouts .build/package

# The base of the container image. Empty for a Debian that fits this machine's C library.
BASE ?=

.PHONY: image
image: release ## Builds the container image `localhost/blocktree` with podman, docker, buildah or ENGINE=NAME.
	@scripts/install-packages $(PACKAGE_PACKAGES)
	scripts/package --compression none $(SHIPPED) .build/shipped/checkouts .build/image
	rm -r .build/image/symbols
	scripts/build-image .build/image/blocktree-*.tar $(BASE)

# The steps of `make release-check` to run. Empty for all.
STEPS ?=

.PHONY: release-check
release-check: ## Tests the programs of `make release`, and an upgrade from FORMER=DIR. STEPS='demo ...' selects steps.
	FORMER='$(FORMER)' scripts/release-check $(STEPS)

.PHONY: package-tools
package-tools:
	@scripts/install-packages $(PACKAGE_PACKAGES) $(PACKAGE_TEST_PACKAGES)

.PHONY: test-package
test-package: package-tools ## Installs, upgrades, removes and purges that package on a fresh Debian, with systemd, in a container.
	scripts/test-package .build/package/blocktree_*.deb

.PHONY: image-tools
image-tools:
	@scripts/install-packages $(PACKAGE_PACKAGES) $(IMAGE_TEST_PACKAGES)

.PHONY: test-image
test-image: ## Builds an image from the programs of `make release` on a fresh Debian, and follows docs/containers.md.
	scripts/release-check image

##@ Benchmarks

.PHONY: bench
bench: bench-everyday bench-calls ## Measures everyday work, then single calls.

.PHONY: bench-everyday
bench-everyday: ## Builds for release, and measures everyday work and home lines beside Garage, sshfs, rclone and FORMER='NAME=DIR ...'.
	@scripts/install-packages $(SHIPPED_PACKAGES) $(EVERYDAY_BENCH_PACKAGES)
	@scripts/install-python
	@scripts/install-program openssh-server sshd
	-@scripts/install-conda garage
	$(build-shipped) btnode btrpc
	PATH="$(CURDIR)/.build/conda/garage/bin:$(CURDIR)/.build/openssh-server/usr/sbin:$$PATH" \
		"$$BLOCKTREE_PYTHON" -B -m scripts.benchmarks.everyday --former $(FORMER) $(BENCH_OPTIONS)

.PHONY: bench-efficiency
bench-efficiency: ## Builds for release, and measures the costs of small calls and uploads, relative to FORMER='NAME=DIR ...'.
	@scripts/install-packages $(SHIPPED_PACKAGES) $(EFFICIENCY_BENCH_PACKAGES)
	@scripts/install-python
	@scripts/install-grpc
	$(build-shipped) btnode btrpc
	PATH="$(CURDIR)/.build/grpc:$$PATH" \
		"$$BLOCKTREE_PYTHON" -B -m scripts.benchmarks.efficiency --former $(FORMER) $(BENCH_OPTIONS)

.PHONY: bench-upkeep
bench-upkeep: ## Builds for release, and measures backups beside restic, starts, copies and a generated terabyte.
	@scripts/install-packages $(SHIPPED_PACKAGES) $(UPKEEP_BENCH_PACKAGES)
	$(build-shipped) btnode btrpc
	python3 -B -m scripts.benchmarks.upkeep --former $(FORMER) $(BENCH_OPTIONS)

.PHONY: bench-scale
bench-scale: ## Builds for release, and counts the work in a domain with sites, at two sizes.
	@scripts/install-packages $(SHIPPED_PACKAGES) $(UPKEEP_BENCH_PACKAGES)
	$(build-shipped) btnode btrpc
	python3 -B -m scripts.benchmarks.scale $(BENCH_OPTIONS)

.PHONY: bench-calls
bench-calls: ## Builds for release, and measures one process beside grpc-go and nginx.
	@scripts/install-packages $(SHIPPED_PACKAGES) $(BENCH_PACKAGES)
	@scripts/install-program nginx nginx
	@scripts/install-grpc
	$(build-btbench)
	PATH="$(CURDIR)/.build/nginx/usr/sbin:$$PATH" $(SHIPPED)/btbench --json .build/bench.json $(BENCH_OPTIONS)

.PHONY: bench-cluster
bench-cluster: ## Builds for release, and measures a cluster of three processes beside etcd.
	@scripts/install-packages $(SHIPPED_PACKAGES) $(CLUSTER_BENCH_PACKAGES)
	@scripts/install-etcd
	$(build-btbench)
	$(SHIPPED)/btbench cluster --json .build/bench-cluster.json $(BENCH_OPTIONS)

.PHONY: bench-messages
bench-messages: ## Builds for release, and measures messages, beside NATS and Erlang.
	@scripts/install-packages $(SHIPPED_PACKAGES) $(MESSAGE_BENCH_PACKAGES)
	@scripts/install-peers
	$(build-btbench)
	$(SHIPPED)/btbench messages --json .build/bench-messages.json $(BENCH_OPTIONS)

.PHONY: bench-directories
bench-directories: ## Builds for release, and measures a directory of a million names beside one of a thousand.
	@scripts/install-packages $(SHIPPED_PACKAGES)
	$(build-btbench)
	$(SHIPPED)/btbench directories --json .build/bench-directories.json $(BENCH_OPTIONS)

.PHONY: bench-table
bench-table: ## Joins what bench-cluster, bench-messages and bench-calls have measured into one table, in Markdown.
	@$(SHIPPED)/btbench table $(wildcard .build/bench-cluster.json .build/bench-messages.json .build/bench.json)

##@ Simulations

# The number of simulated worlds, and the seed of the first one.
simulate-raft: SEEDS ?= 500
simulate-defects: SEEDS ?= 1000
simulate simulate-cluster: SEEDS ?= 20
FROM ?= 1
# How many simulated domains run at once.
JOBS ?= 2
# With FAST=1, all modules are optimized, in a build of its own. That is worth its time for thousands of domains.
FAST ?=

.PHONY: simulate-raft
simulate-raft: ## Runs the consensus core in SEEDS=500 simulated worlds, from seed FROM=1 on, optimized.
	@scripts/install-packages $(BUILD_PACKAGES)
	scripts/swift build --product simulate
	.build/release/simulate --seeds $(SEEDS) --from $(FROM)

simulated-system := .build/simulated-system/libSimulatedSystem.so .build/simulated-system/simulate-system

.PHONY: simulate
simulate: $(simulated-system)
simulate: build-simulated = $(if $(FAST),BLOCKTREE_OPTIMIZED=1 )scripts/swift build $(if $(FAST),--scratch-path .build/optimized )--product
simulate: ## Runs random work and faults in a domain of simulated machines: SEEDS=20 worlds, from seed FROM=1 on.
	@scripts/can-simulate
	@scripts/install-packages $(BUILD_PACKAGES)
	$(build-simulated) btnode
	$(build-simulated) btrpc
	$(build-simulated) simulate-domain
	$(if $(FAST),.build/optimized,.build)/release/simulate-domain --jobs $(JOBS) --seeds $(SEEDS) --from $(FROM)

.PHONY: simulate-raft-defects
simulate-raft-defects: ## Adds deliberate bugs to a copy of the consensus core, and checks that its simulation detects each.
	@scripts/install-packages git
	scripts/defects apply
	scripts/defects build-raft
	.build/defects/simulate --mutations

.PHONY: simulate-defects
simulate-defects: simulate-raft-defects $(simulated-system)
simulate-defects: build-defective = scripts/swift build --package-path .build/defects-source --scratch-path "$(CURDIR)/.build/defects" --product
simulate-defects: ## Builds programs with deliberate bugs into .build/defects, and checks that simulated domains detect each.
	@scripts/can-simulate
	@scripts/install-packages $(BUILD_PACKAGES)
	scripts/pin-packages swift package resolve
	cp Package.resolved .build/defects-source
	$(build-defective) btnode
	$(build-defective) btrpc
	$(build-defective) simulate-domain
	.build/defects/release/simulate-domain --defects --jobs $(JOBS) --seeds $(SEEDS) --from $(FROM)

# Names of files in Tests/Simulation/simulate-system/scenarios, without `.steps`. Empty for all.
SCENARIO ?=

.PHONY: simulate-cluster
simulate-cluster: $(simulated-system)
simulate-cluster: ## Runs real processes of a cluster in simulated machines: each scenario with SEEDS=20 seeds, from FROM=1 on.
	@scripts/install-packages $(BUILD_PACKAGES)
	scripts/swift build --target Programs
	scripts/simulate-cluster $(SEEDS) $(FROM) $(SCENARIO)

compile-simulator := clang -std=gnu11 -O2 -g -Wall -Wextra -Werror -ITests/Simulation/SimulatedSystem/include

.build/simulated-system/libSimulatedSystem.so: $(wildcard Tests/Simulation/SimulatedSystem/*.[ch] Tests/Simulation/SimulatedSystem/include/*.h)
	@mkdir -p $(@D)
	$(compile-simulator) -shared -fPIC -o $@ $(filter %.c,$^)

.build/simulated-system/simulate-system: Tests/Simulation/simulate-system/main.c Tests/Simulation/SimulatedSystem/include/SimulatedSystem.h
	@mkdir -p $(@D)
	$(compile-simulator) -o $@ $<

##@ Single checks of `make lint`

.PHONY: check-browser
check-browser: ## Checks the scripts and styles of the web page with Biome and TypeScript.
	scripts/check-browser

.PHONY: check-defects
check-defects: ## Checks that the patches with deliberate bugs apply, and that Sources has no such bug.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/defects check

.PHONY: check-english
check-english: ## Checks that comments name the actor, and begin with a noun or a verb.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/check-english

.PHONY: check-format
check-format: ## Checks the format of all Swift code.
	swift format lint --strict --parallel --recursive $(FORMATTED)

.PHONY: check-go
check-go: ## Checks the format of all Go code, and the Go client and programs with go vet.
	@scripts/install-packages $(GO_PACKAGES)
	@unformatted=$$(gofmt -l $$(git ls-files '*.go')); \
		[ -z "$$unformatted" ] || { echo "Run \`make format\`: $$unformatted" >&2; exit 1; }
	scripts/go vet example.org/blocktree example.org/blocktree/examples/letter example.org/blocktree/examples/shout
	scripts/go vet ./Tests/System/Clients/drivers/go ./scripts/clusterload ./scripts/grpcload ./Sources/Examples/hello

.PHONY: check-imports
check-imports: ## Checks that modules import only what scripts/imports.txt allows them.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/check-imports

.PHONY: check-int128
check-int128: ## Checks that no Int128 can be passed to an async function, which Swift miscompiles.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/check-int128

.PHONY: check-lines
check-lines: ## Checks that comments and pages keep to 120 characters in a line.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/check-lines

.PHONY: check-links
check-links: ## Checks that links between the files of the project lead somewhere.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/check-links

.PHONY: check-manifest
check-manifest: ## Checks that builds without make get only the compiler settings that our code needs.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/check-manifest

.PHONY: check-optimizer
check-optimizer: ## Checks that our workaround for dropped stores works with this compiler.
	scripts/check-optimizer

.PHONY: check-paths
check-paths: ## Checks that no file names a place of one machine, or fails in a folder with a space.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/check-paths

.PHONY: check-promises
check-promises: ## Checks that each promise of Tests/Guarantees.md names a test that CI runs.
	@scripts/install-packages $(LINT_PACKAGES)
	scripts/check-promises

.PHONY: check-python
check-python: ## Checks Python code with ruff and mypy.
	@scripts/install-packages $(LINT_PACKAGES)
	@scripts/install-python
	scripts/check-python

.PHONY: check-schema
check-schema: ## Lints Schema and checks that it breaks no earlier version of itself by accident.
	@scripts/install-packages $(LINT_PACKAGES)
	@scripts/install-python
	scripts/check-schema

.PHONY: check-generated
check-generated: ## Checks that the generated code is what Schema gives.
	@scripts/install-packages $(GO_PACKAGES) protobuf-compiler
	scripts/check-generated
