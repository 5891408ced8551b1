# "make help" lists the targets. docs/internals/testing.md covers the test targets.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := build
.DELETE_ON_ERROR:
# Prerequisites must run left to right, even with -j.
.NOTPARALLEL:

# Settings that are meant for other projects must not break the build.
# - With CDPATH, "cd web" can lead to another project's directory.
# - berthd and runc need cgo.
# - A go.work in a parent directory would hide this module, or change the versions in go.mod.
unexport CDPATH
export CGO_ENABLED := 1
export GOWORK := off

VERSION := $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
# Binaries and tests use the same flags, so Go compiles each package only once.
# - The tags skip libc's host and user lookups, which makes berth and berth-helper static.
# - The linker sets the version. Go's own stamp (-buildvcs) fails if another user owns the checkout,
#   because git refuses to read it.
# - The binaries are stripped, so the compiler can skip DWARF.
TAGS := netgo,osusergo
export GOFLAGS += -trimpath -buildvcs=false -gcflags=all=-dwarf=false -tags=$(TAGS)
# A higher GOGC speeds up the compiler and linker. The programs they build must not inherit it.
export GO_ENV := GOGC=400
# Go already compiles one package per core. With only two cores, threads within each compiler just add overhead.
ifeq ($(shell nproc 2>/dev/null),2)
GO_ENV += GOMAXPROCS=1
GOFLAGS += -p=2
endif
# The first build has more temporary files than fit in a small tmpfs on /tmp.
ifeq ($(TMPDIR)$(GOTMPDIR)$(shell test -w /var/tmp || echo no),)
GO_ENV += GOTMPDIR=/var/tmp
endif
GO := $(GO_ENV) go
GO_BUILD = $(GO) build -ldflags '-s -w -X main.version=$(VERSION)'
# "-z lazy" resolves NVML symbols on first use. That lets berthd start on hosts without NVML, since
# only the child process that loads the library calls them. Deprecation warnings are off because
# old drivers need those functions.
export CGO_CFLAGS := -O2 -g -Wno-deprecated-declarations
export CGO_LDFLAGS := -O2 -g -Wl,-z,lazy
GOLANGCI_VERSION := v2.16.0
GOLANGCI := build/tools/golangci-lint-$(GOLANGCI_VERSION)
OXLINT_VERSION := 1.101.0
TSGOLINT_VERSION := 7.1.2003
OXLINT_DIR := build/tools/oxlint-$(OXLINT_VERSION)-$(TSGOLINT_VERSION)
OXLINT := $(OXLINT_DIR)/node_modules/.bin/oxlint
# Code that's older than this commit isn't linted.
LINT_BASE := 1e3de0fb4
NFPM_VERSION := v2.45.0
NFPM := build/tools/nfpm-$(NFPM_VERSION)

export PATH := $(CURDIR)/bin/runtime:$(CURDIR)/build/tools:$(shell bash packaging/toolpath.sh)
# BERTH_BUSYBOX is the static busybox for test and demo images. If /bin/busybox isn't static,
# packaging/prepare.sh unpacks one to build/tools.
export BERTH_BUSYBOX = $(shell if [[ -x build/tools/busybox ]]; then echo "$(CURDIR)/build/tools/busybox"; else echo /bin/busybox; fi)
# Third-party data for some of the slow tests. See docs/internals/testing.md#external-test-data.
export BERTH_SPECS ?= $(realpath .testdata/specs)
export BERTH_GPU_DUMPS ?= $(realpath .testdata/gpu-dumps)
# WHY_NO_CONTAINERS is empty if this machine can run containers.
WHY_NO_CONTAINERS := $(shell sh test/support/need/root.sh)
RUNNER := build/tools/test-runner

# Every target with help text is phony.
.PHONY: $(shell sed -n 's/^\([a-z-]*\):.* [\#][\#] .*/\1/p' Makefile) compile build-berth build-runtime build-arm64 build/tools/gpu-test $(RUNNER)

# The bundled containerd and runc are pinned in go.mod (see docs/internals/upgrading-the-runtime.md).
# The tags disable features that berth doesn't use.
PROGRAMS := ./cmd/berthd ./cmd/berth ./cmd/berth-helper
CONTAINERD := github.com/containerd/containerd/v2/cmd
RUNTIME := $(CONTAINERD)/containerd github.com/opencontainers/runc
RUNTIME_TAGS := no_cri,no_btrfs,no_devmapper,no_zfs,no_tracing,nri_no_wasm,runc_nocriu,urfave_cli_no_docs,seccomp

# $(1) is the output directory, and $(2) is extra linker flags.
define build_runtime
$(GO) build -ldflags '-s -w$(2)' -tags $(TAGS),$(RUNTIME_TAGS) -o $(1)/runtime/ $(RUNTIME)
$(GO) build -ldflags '-s -w' -tags $(TAGS),no_grpc -o $(1)/runtime/ $(CONTAINERD)/containerd-shim-runc-v2
endef
build_ctr = $(GO) build -ldflags '-s -w' -tags $(TAGS),$(RUNTIME_TAGS) -o $(1)/runtime/ $(CONTAINERD)/ctr

build: prepare-runtime build-runtime build-berth ## build berthd, berth and berth-helper in bin/, plus containerd, ctr and runc in bin/runtime
	@$(call build_ctr,bin)

build-berth: compile
	@$(GO_BUILD) -o bin/ $(PROGRAMS)

build-runtime: COMPILE_TOO := $(RUNTIME)
build-runtime: compile
	@$(call build_runtime,bin)

# Compiling all programs together, while npm downloads and builds the web UI, keeps every core busy.
compile:
	@$(GO_ENV) bash packaging/compile.sh -tags $(TAGS),$(RUNTIME_TAGS) $(PROGRAMS) $(COMPILE_TOO) & \
	$(MAKE) --silent web/dist/index.html; wait

# berthd embeds the web UI. The types and inputs in web/src/*.gen.* are generated from the OpenAPI spec.
# Directories are prerequisites too, so that deleting a file causes a rebuild.
web/dist/index.html: $(shell find web/src ! -name '*.gen.*') $(wildcard web/*.mjs) $(filter-out docs/internals/%,$(wildcard docs/*.md docs/*/*.md)) web/tsconfig.json docs/openapi/native.json web/node_modules/.package-lock.json
	@echo "berth: building the web UI"
	@cd web && npm run --silent build

# The build needs esbuild and its binary, which npm omits if NODE_ENV is production or .npmrc says so.
web/node_modules/.package-lock.json: web/package-lock.json
	@cd web && npm ci --include=dev --include=optional --ignore-scripts --no-audit --loglevel=error >/dev/null

build-tools: prepare-build ## build bin/berth-sim, the scheduler simulator
	$(GO_BUILD) -o bin/berth-sim ./test/simulate/berth-sim

test-unit: prepare-build compile $(RUNNER) ## run the tests that don't need root
	@$(RUNNER) unit

test: $(if $(WHY_NO_CONTAINERS),prepare-build compile,prepare-test build-runtime) $(RUNNER) ## run test-unit plus the main end-to-end tests with real containers
	@$(RUNNER) test build/test-result.json

# .ci/run sets TEST_RESULT to the result file from "make test".
test-gate: prepare-gate build $(RUNNER) ## run the extra tests that .ci/run requires beyond make test
	@$(RUNNER) gate $(TEST_RESULT)

test-full: prepare-full build $(RUNNER) ## run all remaining tests (limit with e.g. AREA="hosts gpus")
	@$(RUNNER) full $(AREA)

torture: prepare-full build $(RUNNER) ## run test-full at a larger scale, plus the vm-cluster and fleet areas
	@$(RUNNER) torture $(AREA)

$(RUNNER):
	@$(GO) build -o $@ ./test/tools/runner

demo: $(if $(WHY_NO_CONTAINERS),prepare-build,prepare-run build-runtime) build-berth ## show two users sharing GPUs in real containers, then open the simulated lab (option: DEMO_LISTEN=0.0.0.0:7190)
	@$(if $(WHY_NO_CONTAINERS),,bash test/tools/demo/demo.sh)
	@bash test/tools/demo/lab.sh "$(WHY_NO_CONTAINERS)" "$(DEMO_LISTEN)"

cluster-demo: prepare-run build ## run a simulated four-node cluster through leader and worker failures
	go run ./test/tools/cluster-demo

# The script builds the prerequisites itself, so that a failed build also ends with a report.
gpu-test: ## test berth on this machine's NVIDIA GPUs and write build/gpu-test.txt (option: GPUS=0,1)
	@exec bash test/realgpu/run.sh -gpus "$(GPUS)"

build/tools/gpu-test:
	@$(GO_BUILD) -o $@ ./test/realgpu

pictures: prepare-full build ## save screenshots of every demo screen to docs/images
	FONTCONFIG_FILE="$(CURDIR)/test/tools/pictures/fonts.conf" go run ./test/tools/pictures

bench: prepare-bench build ## run benchmarks and update docs/performance.md (option: STEPS="run sweep")
	go run ./test/bench $(STEPS)

TRACES ?= .testdata/traces

bench-sched: build-tools ## simulate a year in a lab, and compare GPU allocation with published policies on recorded traces
	@bin/berth-sim year
	@test -r $(TRACES)/openb_node_list_gpu_node.csv || { echo "no traces in $(TRACES): see docs/internals/testing.md#external-test-data" >&2; exit 1; }
	@mkdir -p build
	@bin/berth-sim trace --nodes $(TRACES)/openb_node_list_gpu_node.csv \
	  $(foreach trace,default cpu250 gpushare40 gpuspec33 multigpu20,--pods $(TRACES)/openb_pod_list_$(trace).csv)
	@awk -F, 'NR == 1 || $$5 == "G2" && n++ < 8' $(TRACES)/openb_node_list_gpu_node.csv > build/eight-nodes.csv
	@for load in 1 0.8; do \
	  bin/berth-sim churn --nodes build/eight-nodes.csv --pods $(TRACES)/openb_pod_list_default.csv --load $$load; \
	done
	@bin/berth-sim topology --links docs/examples/links.csv

PACK := bash packaging/package/build.sh $(VERSION) $(NFPM)

deb: build $(NFPM) ## build the Debian package for this machine (build/berth_VERSION_ARCH.deb)
	$(PACK) $$(go env GOARCH) bin build deb

rpm: build $(NFPM) ## build the RPM package for this machine (build/berth-VERSION-1.ARCH.rpm)
	$(PACK) $$(go env GOARCH) bin build rpm

# Only the package manager runs as root, so that the checkout doesn't fill up with root's files.
install: prepare-install build $(NFPM) ## build the deb or rpm package for this machine, and install it (uses sudo)
	@rm -rf build/install
	@$(PACK) $$(go env GOARCH) bin build/install $(if $(wildcard /etc/debian_version),deb,rpm)
	@$$([[ $$EUID == 0 ]] || echo sudo) sh packaging/install.sh build/install/berth*
	@echo "berth: next, check this machine: sudo berth admin doctor"

# Releases are built on amd64. MAX_GLIBC is RHEL 9's glibc version (Ubuntu 22.04 has 2.35).
release: export MAX_GLIBC := 2.34
release: prepare-release build build-arm64 build-darwin-amd64 build-darwin-arm64 build-windows-amd64 $(NFPM) ## build all amd64 and arm64 release artifacts in build/release
	rm -rf build/release && mkdir build/release
	bash packaging/package/notes.sh $(VERSION) >build/release/RELEASE-NOTES.md
	$(PACK) amd64 bin build/release deb rpm tar darwin windows
	$(PACK) arm64 build/arm64 build/release deb rpm tar darwin
	cp packaging/install.sh build/release/
	cd build/release && sha256sum berth* install.sh RELEASE-NOTES.md >SHA256SUMS

build-arm64: GO := GOARCH=arm64 CGO_ENABLED=1 CC=aarch64-linux-gnu-gcc $(GO)
build-arm64: prepare-release web/dist/index.html
	$(GO_BUILD) -o build/arm64/ $(PROGRAMS)
	$(call build_runtime,build/arm64, -extldflags=-L$(CURDIR)/build/tools/arm64)
	$(call build_ctr,build/arm64)

# Only the client runs on macOS and Windows. It uses the system resolver (no netgo tag) so that VPN host names resolve.
build-darwin-%:
	GOOS=darwin GOARCH=$* CGO_ENABLED=0 $(GO_BUILD) -tags= -o build/darwin-$*/ ./cmd/berth

build-windows-%:
	GOOS=windows GOARCH=$* CGO_ENABLED=0 $(GO_BUILD) -tags= -o build/windows-$*/ ./cmd/berth

keep-release: prepare-run ## save this commit and its data for future upgrade tests (RELEASE=v1.2.3)
	@command -v containerd-shim-runc-v2 >/dev/null || $(MAKE) --no-print-directory build
	go run -exec 'bash test/releases/keep/otherboot.sh' ./test/releases/keep $(RELEASE)
	bash test/formats/freeze.sh $(RELEASE)

vm-test: prepare-vm deb rpm ## test the packages in a VM with systemd (option: STEPS=REGEXP)
	go run ./test/vm -run '$(STEPS)'

jupyter-image: prepare-image ## build build/jupyter.tar, a Jupyter image made from Debian packages
	go run ./test/tools/jupyter-image

python-image: prepare-image ## build build/python.tar, an image with pip, uv, Poetry, conda, pixi and an offline package index
	go run ./test/tools/jupyter-image -python -o build/python.tar

# The TypeScript linter needs the types that the web UI's build generates.
lint: prepare-lint web/dist/index.html $(GOLANGCI) $(OXLINT) ## lint the Go, TypeScript and shell code that's new since LINT_BASE
	@$(GO_ENV) PATH="$(CURDIR)/$(dir $(OXLINT)):$$PATH" bash test/tools/lint.sh $(LINT_BASE) $(GOLANGCI) $(OXLINT)

fmt: ## format the Go code
	go fmt ./...

clean: ## remove build artifacts
	rm -rf bin build web/node_modules web/dist/*

help: ## list targets
	@sed -n 's/^\([a-z-]*\):.* ## /\1\t/p' $(MAKEFILE_LIST) | expand -t 16

prepare-%:
	@sh packaging/require-linux.sh $(MAKECMDGOALS)
	@$(GO_ENV) bash packaging/prepare.sh $* $(MAKECMDGOALS)

# The file name includes the version, and the binary is moved into place last, so make never uses
# an outdated or partial golangci-lint.
$(GOLANGCI):
	GOBIN="$(CURDIR)/build/tools/new" $(GO) install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
	mv build/tools/new/golangci-lint $@

# oxlint isn't in web/package.json, because every build would then download it. tsgolint runs its type-aware rules.
$(OXLINT):
	npm install --prefix $(OXLINT_DIR) --include=optional --ignore-scripts --no-audit --no-fund --loglevel=error \
	  oxlint@$(OXLINT_VERSION) oxlint-tsgolint@$(TSGOLINT_VERSION)

$(NFPM):
	GOBIN="$(CURDIR)/build/tools/new" $(GO) install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)
	mv build/tools/new/nfpm $@
