# The single entry to everything. `make` lists the targets; each makes what it needs, the first time from the
# package index, later without a network.
#
#   make PYTHON=python3.13 VENV=.venv-3.13 test     another Python
#   make unit ARGS="-k timers -x"                   more arguments for pytest

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.NOTPARALLEL:
MAKEFLAGS += --no-builtin-rules --no-print-directory

# Packages are installed without bytecode, which is quicker; if it is never cached, every node compiles trio again.
unexport PYTHONDONTWRITEBYTECODE

PYTHON ?= python3
VENV ?= .venv
PURE ?= $(VENV)-pure
LOWEST ?= $(VENV)-lowest
DEMO ?= $(VENV)-demo
ARGS ?=
PART ?= 1/1
# More targets that `test-slow` runs, each in a lane of its own.
BESIDE ?=
# How many lanes `test-slow` runs at once.
LANES ?= 5
BOARDS ?= arm64 armhf armel
PYTHONS ?= python3.11 python3.12 python3.13 python3.14 python3.15
TARGETS ?= pure $(foreach suite,bookworm trixie,$(addprefix $(suite)-,arm64 armhf amd64))
GUESTS ?= minimal-amd64 minimal-arm64 debian mirror $(addprefix userland-,$(filter-out pure,$(TARGETS)))
SEEDS ?= 50
SOAK_SEEDS ?= 20000
RUNS ?= 30
CHAOS_SECONDS ?= 600
CHAOS_SEED ?=
FUZZ_SECONDS ?= 600
WORK := .build
# `make changed` looks at everything since it last passed, else since the upstream branch, else the last commit.
BASE ?= $(shell cat $(WORK)/changed.passed 2>/dev/null || git merge-base HEAD @{upstream} 2>/dev/null || echo HEAD~)
CHANGED_SECONDS ?= 300

ROOT := $(CURDIR)
BIN := $(abspath $(VENV))/bin
PURE_BIN := $(abspath $(PURE))/bin
WHEELS := $(WORK)/$(notdir $(VENV))
PACKAGED := $(shell find swarm sims -type f -not -name '*.pyc') setup.py tools/build_backend.py tools/build_host.py README.md LICENSE
LINTED := swarm sims tools tests examples docs/conf.py setup.py
PIP := -m pip --quiet --disable-pip-version-check

# Tests run on what is installed, never on the sources: from a copy that has no swarm beside it, where
# executors and other child processes can import the tests' own functions.
RUN = $(WORK)/run/$@-$(subst /,of,$(PART))
PYTEST_ARGUMENTS = -c $(ROOT)/pyproject.toml --rootdir $(abspath $(RUN)) -p no:cacheprovider --part $(PART) --target $@
# These folders have no tests that use sockets or nodes, and take long to collect.
WITHOUT_CORES := --ignore tests/unit --ignore tests/property --ignore tests/simulation
define run_tests
@rm -rf $(RUN) && mkdir -p $(RUN) && cp -R tests examples $(RUN)
cd $(RUN) && env PYTHONPATH=$(abspath $(RUN)) SWARM_REPOSITORY=$(ROOT) SWARM_EXPECT_COMPILED=$(1) \
	$(2)/python -P -m pytest $(PYTEST_ARGUMENTS) $(3) $(ARGS)
endef

.PHONY: changed changed-part durations \
	help venv build wheels demo test test-slow check fmt lint types contracts docs tidy unit cores sockets netns e2e pure pure-all lowest parity sim \
	calibrate bench failover membership soak endure planted model fuzz chaos versions mixed guests household windows test-phone clean

help:  ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-10s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

# Environments -------------------------------------------------------------------------------------------

venv: $(VENV)/.dev  ## make the environment with every tool, without swarm itself

build: $(VENV)/.swarm  ## build the compiled wheel and install it

$(VENV)/.made $(PURE)/.made $(LOWEST)/.made $(DEMO)/.made: %/.made:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "swarm needs Python 3.11 or later, $(PYTHON) is " + sys.version.split()[0] + "; get one from python.org or with `brew install python`, and name it as in `make PYTHON=python3.13`")'
	@echo "creating the environment $*"
	@$(PYTHON) -m venv $*
	@touch $@

$(VENV)/.runtime $(PURE)/.runtime $(DEMO)/.runtime: %/.runtime: %/.made pyproject.toml tools/constraints.txt tools/requirements.py
	@echo "installing what swarm needs into $*"
	@$*/bin/python tools/requirements.py runtime fast sensors qr build > $*/requirements.txt
	@$*/bin/python $(PIP) install --no-compile -c tools/constraints.txt -r $*/requirements.txt
	@touch $@

$(VENV)/.dev $(PURE)/.dev: %/.dev: %/.runtime
	@echo "installing the tools of developers into $*"
	@$*/bin/python tools/requirements.py dev > $*/requirements.txt
	@$*/bin/python $(PIP) install --no-compile -c tools/constraints.txt -r $*/requirements.txt
	@touch $@

$(PURE)/.docs: $(PURE)/.runtime
	@echo "installing Sphinx into $(PURE)"
	@$(PURE_BIN)/python tools/requirements.py docs > $(PURE)/requirements.txt
	@$(PURE_BIN)/python $(PIP) install --no-compile -c tools/constraints.txt -r $(PURE)/requirements.txt
	@touch $@

$(LOWEST)/.dev: $(LOWEST)/.made pyproject.toml tools/constraints.txt tools/requirements.py
	@echo "installing the lowest allowed versions into $(LOWEST)"
	@$(LOWEST)/bin/python tools/requirements.py --lowest runtime sensors qr joblib dask > $(LOWEST)/requirements.txt
	@$(LOWEST)/bin/python $(PIP) install --no-compile -r $(LOWEST)/requirements.txt \
		$$(grep -E '^(pytest|pytest-timeout|hypothesis|pandas)==' tools/constraints.txt)
	@touch $@

$(VENV)/.bench: $(VENV)/.dev
	@$(BIN)/python tools/requirements.py bench > $(VENV)/requirements.txt
	@$(BIN)/python $(PIP) install --no-compile -r $(VENV)/requirements.txt
	@touch $@

define build_and_install
@echo "building swarm for $(1)"
@rm -rf $(WHEELS)/$(2) *.egg-info
@$(1)/bin/python $(PIP) wheel --no-build-isolation --no-deps --wheel-dir $(WHEELS)/$(2) .
@$(1)/bin/python $(PIP) install --no-index --no-deps --force-reinstall $(WHEELS)/$(2)/swarm_mesh-*.whl
@touch $@
endef

$(VENV)/.swarm: export SWARM_MYPYC ?= 1
$(VENV)/.swarm: $(VENV)/.runtime $(PACKAGED)
	@echo "compiling the hot modules takes two to three minutes on two cores"
	$(call build_and_install,$(VENV),default)

$(PURE)/.swarm: export SWARM_MYPYC := 0
$(PURE)/.swarm: $(PURE)/.runtime $(PACKAGED)
	$(call build_and_install,$(PURE),pure)

$(DEMO)/.swarm: $(DEMO)/.runtime $(PACKAGED)
	@$(if $(SWARM_MYPYC),,echo "compiling, where this machine can, takes two to three minutes; SWARM_MYPYC=0 skips it")
	$(call build_and_install,$(DEMO),demo)

# Goes on where it was interrupted. Needs apt, the cross compilers, and a Python of each target's version.
wheels: $(VENV)/.runtime  ## the wheels of TARGETS in dist: pure, and compiled for Debian 12 and 13 on three architectures
	@$(BIN)/python tools/build_wheels.py --work $(WORK)/wheels --out dist $(ARGS) $(TARGETS)

# What people run ----------------------------------------------------------------------------------------

demo: $(DEMO)/.swarm  ## a mesh of three nodes counts the words of real files, then everything is gone
	@env -u PYTHONPATH $(DEMO)/bin/python -P tools/demo.py

test: $(PURE)/.dev $(PURE)/.swarm  ## the quick tests, on the pure build; needs no compiler and no root
	@$(PURE_BIN)/python tools/side_by_side.py 1 "$(MAKE) pure PART=1/3" 2 "$(MAKE) pure PART=2/3" 3 "$(MAKE) pure PART=3/3"

# Real meshes mostly wait and simulations only compute, so they share two cores well. The longest lanes come first.
test-slow: $(VENV)/.dev $(VENV)/.swarm $(PURE)/.swarm  ## all tests on the compiled build, with namespaces (as root) and parity
	@$(BIN)/python tools/side_by_side.py --at-most=$(LANES) \
		$(foreach part,1 2,cores-$(part) "$(MAKE) cores PART=$(part)/2") \
		$(foreach target,$(BESIDE),$(target) "$(MAKE) $(target)") \
		$(foreach part,1 2 3,netns-$(part) "$(MAKE) netns PART=$(part)/3") \
		sockets "$(MAKE) -k sockets parity" \
		$(foreach part,1 2 3 4 5 6 7 8 9 10,e2e-$(part) "$(MAKE) e2e PART=$(part)/10")

changed: $(VENV)/.dev $(PURE)/.dev $(PURE)/.docs $(PURE)/.swarm  ## all deterministic checks, and tests with real nodes near the changes since BASE
	@$(PURE_BIN)/python tools/changed.py $(BASE) $(CHANGED_SECONDS) > $(WORK)/changed.txt
	@$(PURE_BIN)/python tools/side_by_side.py checks "$(MAKE) -k lint types contracts docs" \
		$(foreach part,1 2 3,$(part) "$(MAKE) changed-part PART=$(part)/3")
	@$(if $(ARGS),,git rev-parse HEAD > $(WORK)/changed.passed)

# pytest exits with 5 when a part has no test.
changed-part:  ## one PART of the tests of `changed`
	$(call run_tests,0,$(PURE_BIN),tests --only $(ROOT)/$(WORK)/changed.txt -m "not (bench or soak)") || [[ $$? == 5 ]]

durations:  ## after .ci/run: record how long each test file took, for dividing them among lanes
	$(PYTHON) tests/lanes.py $(WORK)/run

check: lint types contracts docs test lowest test-slow sim  ## what a change must pass: every check there is

# Checks of the text -------------------------------------------------------------------------------------

fmt: $(VENV)/.dev  ## format the code and apply safe fixes
	$(BIN)/ruff check --fix --exit-zero $(LINTED)
	$(BIN)/ruff format $(LINTED)
	$(BIN)/python tools/wire_tables.py

lint: $(VENV)/.dev  ## format check and ruff
	$(BIN)/ruff format --check $(LINTED)
	$(BIN)/ruff check $(LINTED)

types: $(VENV)/.dev  ## mypy, strict
	$(BIN)/mypy

contracts: $(VENV)/.dev  ## who may import whom
	PYTHONPATH=$(ROOT) $(BIN)/lint-imports --config pyproject.toml --no-cache

# The references are generated from the installed pure build: compiled code has no docstrings.
docs: $(PURE)/.docs $(PURE)/.swarm  ## build the manual into .build/docs; warnings are errors
	env -u PYTHONPATH $(PURE_BIN)/python -P -m sphinx -q -E -W --keep-going -b html docs $(WORK)/docs

tidy: $(VENV)/.dev $(VENV)/.swarm  ## sizes, names, docstrings, documents
	$(call run_tests,,$(BIN),tests/test_tidy.py tests/test_repository.py)

# Tests --------------------------------------------------------------------------------------------------

unit: $(VENV)/.dev $(VENV)/.swarm  ## unit and property tests on the compiled build
	$(call run_tests,1,$(BIN),tests -m "not (bench or soak or netns or integration or e2e or simulation)")

cores: $(VENV)/.dev $(VENV)/.swarm  ## what needs no real network, on the compiled build
	$(call run_tests,1,$(BIN),tests --ignore tests/e2e --ignore tests/integration --ignore tests/netns \
		--ignore tests/test_tidy.py -m "not (bench or soak or netns or integration or e2e)")

sockets: $(VENV)/.dev $(VENV)/.swarm  ## real sockets, files and child processes, on the compiled build
	$(call run_tests,1,$(BIN),tests $(WITHOUT_CORES) -m "integration and not (netns or e2e or bench or soak)")

netns: $(VENV)/.dev $(VENV)/.swarm  ## whole nodes on real networks of namespaces (as root), on the compiled build
	$(call run_tests,1,$(BIN),tests $(WITHOUT_CORES) -m "netns and not (household or bench or soak)")

household: $(PURE)/.dev $(PURE)/.swarm  ## a laptop drives boards with other Pythons and no packages (as root, with micromamba)
	env -u PYTHONPATH $(PURE_BIN)/python -P tests/netns/household_cache.py
	$(call run_tests,0,$(PURE_BIN),tests/netns -m "household and not (bench or soak)" --junitxml report.xml)
	@if grep -q '<skipped' $(RUN)/report.xml; then echo "tests of the household were skipped" >&2; exit 1; fi

windows: $(PURE)/.dev $(PURE)/.swarm  ## the household's programs from Python for Windows (as root; installs Wine if it is missing)
	env -u PYTHONPATH $(PURE_BIN)/python -m tests.netns.wine
	$(call run_tests,0,$(PURE_BIN),tests/netns/from_windows.py)

e2e: $(VENV)/.dev $(VENV)/.swarm  ## whole nodes on the loopback, crashes and restarts, on the compiled build
	$(call run_tests,1,$(BIN),tests $(WITHOUT_CORES) -m "e2e and not (netns or bench or soak)")

pure: $(PURE)/.dev $(PURE)/.swarm  ## one PART of `test`
	$(call run_tests,0,$(PURE_BIN),tests -m "smoke or not (bench or soak or netns or e2e or simulation or slow)")

pure-all: $(PURE)/.dev $(PURE)/.swarm  ## all that needs no real network, whole meshes in the simulator too, on the pure build
	$(call run_tests,0,$(PURE_BIN),tests -m "smoke or not (bench or soak or netns or integration or e2e)")

lowest: $(LOWEST)/.dev $(PURE)/.swarm  ## everyday use with the lowest versions that pyproject.toml allows
	@$(LOWEST)/bin/python $(PIP) install --no-index --no-deps --force-reinstall $(WHEELS)/pure/swarm_mesh-*.whl
	$(call run_tests,0,$(abspath $(LOWEST))/bin,tests/e2e/test_quickstart.py tests/e2e/test_dependencies.py)

parity: $(VENV)/.swarm $(PURE)/.swarm  ## equal traces of the simulator from both builds, under two hash seeds
	@$(BIN)/python tools/parity.py $(BIN)/python $(PURE_BIN)/python

sim: $(VENV)/.swarm  ## SEEDS random faulty runs of whole meshes in the simulator
	env -u PYTHONPATH $(BIN)/python -P -m sims.soak --seeds $(SEEDS)

planted: $(VENV)/.swarm  ## plant known bugs in copies of the sources and see which checker finds each
	env -u PYTHONPATH $(BIN)/python -P -m sims.planted --record sims/planted/seeds.toml

model: $(VENV)/.swarm  ## search all states of the model of elections and keeping, hold the simulator against it
	env -u PYTHONPATH $(BIN)/python -P -m sims.model

endure: $(VENV)/.dev $(VENV)/.swarm  ## tests that take minutes each, and one of two hours (as root)
	$(call run_tests,1,$(BIN),tests -m soak)

chaos: $(VENV)/.dev $(VENV)/.swarm  ## CHAOS_SECONDS of faults on seven real nodes, told by CHAOS_SEED (as root)
	@rm -rf $(RUN) && mkdir -p $(RUN) && cp -R tests examples $(RUN)
	cd $(RUN) && env PYTHONPATH=$(abspath $(RUN)) $(BIN)/python -P -m tests.chaos \
		--seconds $(CHAOS_SECONDS) --seed "$(CHAOS_SEED)" --out $(abspath $(WORK))/chaos $(ARGS)

calibrate: $(VENV)/.dev $(VENV)/.swarm  ## RUNS of one scenario in namespaces beside simulated ones (as root)
	@rm -rf $(RUN) && mkdir -p $(RUN) $(WORK)/calibration && cp -R tests examples $(RUN)
	cd $(RUN) && env PYTHONPATH=$(abspath $(RUN)) $(BIN)/python -P -m tests.netns.calibration \
		--repetitions $(RUNS) --out $(abspath $(WORK))/calibration

# Environments are made when missing, from the package indices of Python and Debian; BOARDS= leaves out the userlands.
versions: $(VENV)/.dev $(VENV)/.swarm $(PURE)/.swarm  ## one mesh of PYTHONS and of emulated BOARDS (as root)
	@$(BIN)/python tools/versions.py --work $(WORK)/versions --wheels $(WHEELS)/pure \
		$(addprefix --board=,$(BOARDS)) $(PYTHONS) -- $(MAKE) mixed

mixed: $(VENV)/.dev $(VENV)/.swarm  ## the tests of `make versions` alone, in its environments
	$(call run_tests,,$(BIN),tests/netns/test_versions.py)

guests: export SWARM_GUESTS := $(ROOT)/$(WORK)/guests
guests: export SWARM_WHEELS := $(ROOT)/dist
guests: $(PURE)/.dev $(PURE)/.swarm  ## emulated GUESTS join by an image, a card or a pasted line; after `make wheels` (as root)
	$(PURE_BIN)/python -m tests.netns.guests $(SWARM_GUESTS) $(GUESTS)
	$(call run_tests,0,$(PURE_BIN),tests/netns/test_guests.py -s)

test-phone: $(PURE)/.dev $(PURE)/.swarm  ## a pure node without what phones and boards lack, one thing at a time and all (as root)
	$(call run_tests,0,$(PURE_BIN),tests/netns/test_phone.py)

bench: $(VENV)/.bench $(VENV)/.swarm  ## benchmarks, such as tasks beside the process pool, Ray and dask
	$(call run_tests,1,$(BIN),tests -m bench -s)

$(VENV)/.failover: $(VENV)/.dev
	@$(BIN)/python tools/requirements.py failover > $(VENV)/requirements.txt
	@$(BIN)/python $(PIP) install --no-compile -r $(VENV)/requirements.txt \
		|| echo "what cannot be installed here is said to be missing in the table"
	@touch $@

failover: $(VENV)/.failover $(VENV)/.swarm  ## kill leaders RUNS times, and what dask and Ray do then (as root)
	@rm -rf $(RUN) && mkdir -p $(RUN) $(WORK) && cp -R tests examples $(RUN)
	cd $(RUN) && env PYTHONPATH=$(abspath $(RUN)) $(BIN)/python -P -m tests.bench.failover \
		--rounds $(RUNS) --out $(abspath $(WORK))/failover.json $(ARGS)

# Goes on where it was interrupted, as long as the sources are the same. ARGS goes to the part with real nodes.
MEASURED := $(ROOT)/$(WORK)/membership
membership: $(VENV)/.dev $(VENV)/.swarm  ## membership beside Serf in namespaces (as root, an hour) and in the simulator
	@rm -rf $(RUN) && mkdir -p $(RUN) $(MEASURED) && cp -R tests examples $(RUN)
	cd $(RUN) && env PYTHONPATH=$(abspath $(RUN)) $(BIN)/python -P -m tests.bench.membership \
		--out $(MEASURED)/real.json $(ARGS)
	env -u PYTHONPATH $(BIN)/python -P -m sims.lab.swim.membership --out $(MEASURED)/simulated.json
	cd $(RUN) && env PYTHONPATH=$(abspath $(RUN)) $(BIN)/python -P -m tests.bench.membership.report \
		--real $(MEASURED)/real.json --simulated $(MEASURED)/simulated.json --plots $(MEASURED)/plots

soak: $(VENV)/.swarm  ## SOAK_SEEDS random trials; goes on where it stopped, keeps shrunk cases that fail
	@mkdir -p $(WORK)/soak
	env -u PYTHONPATH $(BIN)/python -P -m sims.soak --seeds $(SOAK_SEEDS) \
		--state $(WORK)/soak/state.json --keep $(WORK)/soak/failed

fuzz: $(PURE)/.dev $(PURE)/.swarm  ## every decoder, FUZZ_SECONDS in all; keeps inputs that are finds
	@rm -rf $(RUN) && mkdir -p $(RUN) $(WORK)/fuzz && cp -R tests $(RUN)
	cd $(RUN) && env PYTHONPATH=$(abspath $(RUN)) $(PURE_BIN)/python -P -W error -m tests.fuzz \
		--seconds $(FUZZ_SECONDS) --keep $(abspath $(WORK))/fuzz/finds $(ARGS)

clean:  ## remove everything that make made
	rm -rf $(VENV) $(PURE) $(LOWEST) $(DEMO) $(WORK) build dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find swarm sims tools tests -name __pycache__ -type d -prune -exec rm -rf {} +
