# quorate: `make quorum` starts a three-broker cluster, `make test` gives a first verdict, `make help` lists the rest.
# Needed beforehand: make and Python 3.14+ with venv; on 3.15 also a C compiler, for lz4.
# Everything else goes into .venv.

# The tested version, if it is installed: tables of Protobuf records need it.
TESTED := $(shell cat .python-version)
PYTHON ?= $(if $(shell python$(TESTED) -V 2>/dev/null),python$(TESTED),python3)
VENV   ?= .venv
BIN    := $(VENV)/bin
COMPILE = $(BIN)/python packaging/compiler/build.py --install-mypy
# The tested versions. With `CONSTRAINTS=`, pip takes the newest that pyproject.toml allows.
CONSTRAINTS ?= constraints.txt
# An editable installation compiles nothing. Without the variable, pip would fetch the compiler for it.
INSTALL = QUORATE_COMPILED=0 PIP_CONSTRAINT=$(CONSTRAINTS) PIP_BUILD_CONSTRAINT=$(CONSTRAINTS) $(BIN)/python -m pip install --quiet --disable-pip-version-check --editable
GO_ON  := $(if $(filter-out 0,$(KEEP_GOING)),--keep-going)
MAKEFLAGS += $(GO_ON)
CHECKS  = $(BIN)/python .ci/checks.py $(GO_ON) $(if $(filter-out 0,$(RESUME)),--resume)
# A step of `make test`, then one of `make guards`.
BOTH    = $(CHECKS) $(1) $(if $(GO_ON),;,&&) code=$$? && $(CHECKS) --level guards $(2) && exit $$code
SWARM   = -m cli.main jepsen simulate --scenario swarm --time-limit $(or $(MINUTES),10)m $(if $(SEED),--seed $(SEED))

.PHONY: quorum help compiled compiled-test quick test guards verify fix generate docs constraints unit sim mutants brokers-sim swarm live soak fuzz rolling matrix groups-soak interop jepsen bench endurance last-release clean
.DELETE_ON_ERROR:

### Run

quorum: $(VENV)/.installed$(if $(findstring --registry,$(ARGS)),-registry) ## install what is missing, run a cluster on loopback, and compile meanwhile for the next start; keeps its data in .quorum, unless ARGS=options of `quorate dev` are given
ifeq ($(strip $(ARGS)),)
	@echo "the cluster keeps its data in .quorum; to start afresh, stop it and run: rm -r .quorum"
endif
	@exec $(BIN)/python packaging/compiler/meanwhile.py $(BIN)/quorate dev $(if $(strip $(ARGS)),$(ARGS),--data-dir .quorum)

compiled: $(VENV)/.installed        ## compile the hot path, unless that is done
	@$(COMPILE)

help:                               ## list these targets
	@awk -F ':.*## ' '/^### / { printf "%s%s:\n", gap, substr($$0, 5); gap = "\n" } /^[a-z-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' Makefile

clean:                              ## remove what the tools left behind, .venv included; the data in .quorum stays
	rm -rf $(VENV) build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

### Check a change

quick: $(VENV)/.installed-dev       ## ruff, mypy and the unit tests of the uncommitted changes; SINCE=a commit or branch to compare with
	@$(BIN)/python .ci/quick.py $(SINCE)

test: $(VENV)/.installed-dev        ## static checks, the fast tests, and a few simulated and live ones; KEEP_GOING=1 goes on after a failed stage
	@$(CHECKS) $(if $(filter guards,$(MAKECMDGOALS)),--before-guards)

guards: $(VENV)/.installed-dev      ## the rest of CI: slow and live tests, mutants, scenarios, and each main feature on the compiled build
	@$(CHECKS) --level guards

verify: $(VENV)/.installed-dev      ## static checks only; changes nothing
	@$(CHECKS) --keep-going format lint types mypyc imports

fix: $(VENV)/.installed-dev         ## reformat and repair what can be repaired
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

unit: $(VENV)/.installed-dev        ## the fast and the slow tests, without live ones and guards
	@$(call BOTH,unit,slow)

live: $(VENV)/.installed-dev        ## real processes, real clients
	@$(call BOTH,live,slow-live)

### Generate

generate: $(VENV)/.installed-dev    ## write Kafka's schemas, the stubs, the reference pages and the chart's files
	@$(BIN)/python -m docs.generators

docs: $(VENV)/.installed-dev        ## build the manual as a site, with search and the API reference; a warning fails it
	@$(BIN)/python -m sphinx -W --fresh-env -c docs/site -d build/doctrees . build/site
	@echo "open build/site/index.html"

# The pins must suit the oldest Python that quorate allows. pip resolves only for the Python that runs
# it, so uv does it.
# hatchling needs `editables` for an editable installation.
constraints:                        ## renew constraints.txt with the newest versions that pyproject.toml and .python-version allow; needs krb5-config
	$(PYTHON) -m venv --clear build/newest
	build/newest/bin/python -m pip install --quiet --disable-pip-version-check uv
	echo '# The versions that make installs. `make constraints` renews them.' > build/newest/pins
	echo editables | QUORATE_COMPILED=0 build/newest/bin/uv pip compile --python build/newest/bin/python --python-version $(TESTED).0 \
		--all-extras --no-header --no-annotate --color never pyproject.toml - >> build/newest/pins
	mv build/newest/pins constraints.txt
	rm -rf build/newest

### Simulate

sim: $(VENV)/.installed-dev         ## SEEDS=how many, SECONDS=simulated length, SEED=one, TRACE=1 every event of it, SAVE=file for what a failure shrinks to, REPLAY=such a file, STATE=file of a long run
	@$(BIN)/python -m raftlog.testing \
		$(if $(SEEDS),--seeds $(SEEDS)) $(if $(SEED),--seed $(SEED)) $(if $(SECONDS),--seconds $(SECONDS)) \
		$(if $(TRACE),--trace) $(if $(SAVE),--save $(SAVE)) \
		$(if $(REPLAY),--replay $(REPLAY)) $(if $(STATE),--state $(STATE))

mutants: $(VENV)/.installed-dev     ## does the simulation catch every deliberate mistake? SEEDS=how many each may survive
	@$(BIN)/python -m tests.raftlog.sim.mutants $(if $(SEEDS),--seeds $(SEEDS)) $(NAMES)

brokers-sim: $(VENV)/.installed-dev ## whole brokers: SEEDS=how many of each scenario, SCENARIO=, SEED=
	@$(BIN)/python -m cli.main jepsen simulate --seeds $(or $(SEEDS),$(if $(SEED),1,10)) \
		$(if $(SEED),--seed $(SEED)) $(if $(SCENARIO),--scenario $(SCENARIO))

swarm: $(VENV)/.installed-dev       ## fresh seeds that draw everything: MINUTES=10, SEED=the first, COVERAGE=1 lists what they never reached
ifdef COVERAGE
	@QUORATE_COMPILED=0 $(BIN)/python -m coverage run $(SWARM) --processes 1; \
		code=$$?; $(BIN)/python -m coverage report && exit $$code
else
	@$(BIN)/python $(SWARM)
endif

### Test for longer, with real processes

soak: $(VENV)/.installed-dev        ## the tests that CI has no time for: all of the manual's commands, live clusters under load and faults, more seeds; ONLY=those with this in the name; RESUME=1 runs only what has not passed
	@$(CHECKS) --level soak $(if $(ONLY),--only="$(ONLY)")

compiled-test: $(VENV)/.installed-dev ## more of the compiled build than `make guards` has time for: the traces of every scenario, the live tests that CI runs as plain Python, and hostile frames
	@$(CHECKS) --level guards compile scenarios traces store
	@$(BIN)/python -m pytest -q tests/installation/compiled_build.py -k every_scenario
	@$(CHECKS) live
	@$(CHECKS) --level guards slow-live
	@QUORATE_COMPILED=1 $(BIN)/python -m tests.live.fuzz $(if $(FRAMES),--frames $(FRAMES))

jepsen: $(VENV)/.installed-dev      ## every workload under all faults, for 35 s each: ARGS="--system etcd --time-limit 30"
	@$(BIN)/python -m cli.main jepsen test-all --time-limit 35 $(ARGS)

rolling: $(VENV)/.installed-dev     ## rolling restarts under load, checked by `quorate jepsen`: ROUNDS=10, of 15 seconds each
	@$(BIN)/python -m cli.main jepsen run --each 9 \
		--nemesis $$(seq $(or $(ROUNDS),10) | sed 's/.*/restart/' | paste -sd, -)

groups-soak: $(VENV)/.installed-dev ## groups and administration while brokers are killed, stopped and drained: SECONDS=120, SEED=one
	@for workload in subscribe offsets admin; do \
		$(BIN)/python -m cli.main jepsen run --workload $$workload --nemesis kill,pause,restart,transfer \
			--time-limit $$((($(or $(SECONDS),120) + 2) / 3)) $(if $(SEED),--seed $(SEED)) || exit; \
	done

matrix: $(VENV)/.installed-dev      ## consumer groups of five client libraries, members that leave, are killed and stopped
	@$(BIN)/python -m pytest -q -m live tests/live/group_matrix.py

fuzz: $(VENV)/.installed-dev        ## hostile frames against three live brokers (FRAMES=how many, SEED=one), then the store's parsers, SECONDS=600 each; TARGET=only brokers, http2, grpc, gateway, snapshots, peers or fields
ifeq ($(filter-out brokers,$(TARGET)),)
	@$(BIN)/python -m tests.live.fuzz \
		$(if $(FRAMES),--frames $(FRAMES)) $(if $(SEED),--seed $(SEED))
endif
ifneq ($(TARGET),brokers)
	@$(BIN)/python -m pip install -q --disable-pip-version-check 'atheris>=3,<4'
	@$(BIN)/python -m tests.fuzz $(TARGET) $(if $(SECONDS),--seconds $(SECONDS))
endif

interop: $(VENV)/.installed-dev     ## programs that others wrote for Kafka, against three brokers and against Apache Kafka (docs/internals/verification.md): ONLY=those with this in the name; HISTORIES=a folder: instead, the histories of other checkers in it
ifdef HISTORIES
	@$(BIN)/python -m tests.interop.histories "$(HISTORIES)"
else
	@echo "not run: the histories of other checkers: name their folder with HISTORIES="
	@$(BIN)/python -m tests.interop $(if $(ONLY),--only "$(ONLY)" --verbose)
endif

endurance: $(VENV)/.installed-dev   ## all features at once on slow disks; nothing may be lost, grow or slow down: MINUTES=60 PARTITIONS=200 RATE=50, LEAK=heap plants a leak
	@$(BIN)/python -m bench.endurance

### Measure and compare

bench: $(VENV)/.installed-dev       ## the table beside Apache Kafka and etcd (PARTS=goals ROWS= BUILDS= ROUNDS=5 ROUND_S=2), then other PARTS, which `python -m bench.run --help` lists
	@$(BIN)/python -m bench.run $(PARTS)

last-release: $(VENV)/.installed   ## install the last release into build/last-release, to run it beside this checkout
	$(PYTHON) -m venv --clear build/last-release
	$(BIN)/python -c 'import pathlib, tests.releases as r; r.last_release(pathlib.Path("build/last-release/code"))'
	PIP_CONSTRAINT=$(CONSTRAINTS) PIP_BUILD_CONSTRAINT=$(CONSTRAINTS) build/last-release/bin/python -m pip install --quiet \
		--disable-pip-version-check './build/last-release/code[console,registry]'
	@build/last-release/bin/quorate --version

# Stamps: a second run installs nothing unless pyproject.toml or the constraints changed.
$(BIN)/python:
	@command -v $(PYTHON) >/dev/null || { echo "quorate needs Python 3.14 or newer: there is no '$(PYTHON)' (make PYTHON=/path/to/python3.14)"; exit 1; }
	@$(PYTHON) -c 'import sys; sys.version_info >= (3, 14) or sys.exit("quorate needs Python 3.14 or newer: $(PYTHON) is " + sys.version.split()[0] + " (make PYTHON=/path/to/python3.14)")'
	@$(PYTHON) -m venv $(VENV) || { echo "could not make $(VENV): is the venv module installed (Debian: python3-venv)?"; exit 1; }

$(VENV)/.installed: pyproject.toml $(CONSTRAINTS) | $(BIN)/python
	@echo "installing quorate and what it needs into $(VENV) (the first time only)"
	@$(INSTALL) '.[console]'
	@touch $@

$(VENV)/.installed-registry: pyproject.toml $(CONSTRAINTS) | $(BIN)/python
	@echo "installing quorate and what its schema registry needs into $(VENV) (the first time only)"
	@$(INSTALL) '.[console,registry]'
	@touch $@ $(VENV)/.installed

$(VENV)/.installed-dev: pyproject.toml $(CONSTRAINTS) | $(BIN)/python
	@echo "installing quorate and the tools of its checks into $(VENV) (the first time only)"
	@$(INSTALL) '.[dev]'
	@touch $@ $(VENV)/.installed $(VENV)/.installed-registry
