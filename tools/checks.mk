# Parts of the test suite, long checks and measurements; part of the Makefile. `make more` lists them.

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
DIFFERENTIAL_SECONDS ?= 600
QUICK := "smoke or not (bench or soak or netns or e2e or simulation or slow)"

# The gate and the whole suite -----------------------------------------------------------------------------

TEST_ENVIRONMENTS := $(VENV)/.dev $(VENV)/.swarm $(PURE)/.dev $(PURE)/.docs $(PURE)/.swarm

# A part is a target, or one PART of it: e2e.3of10 stands for `make e2e PART=3/10`.
parts = $(foreach number,$(shell seq $(2)),$(1).$(number)of$(2))
goal_of = $(basename $(1)) PART=$(or $(subst of,/,$(subst .,,$(suffix $(1)))),1/1)
in_lanes = $(BIN)/python tools/side_by_side.py --at-most=$(LANES) \
	$(foreach part,$(1),$(part) "$(MAKE) -k $(if $(2),$(2)$(part),$(call goal_of,$(part)))")

# The longest lanes come first. Real meshes mostly wait and simulations only compute, so they share two cores well.
GATE_PARTS = $(call parts,gate-household,2) static $(call parts,gate-compiled,6) parity
ALL_PARTS = $(call parts,household,3) $(call parts,netns,4) $(call parts,e2e,10) $(call parts,cores,3) \
	$(call parts,pure,3) $(call parts,test-mac,3) windows-founder sockets static lowest parity cpython
PARTS ?= $(ALL_PARTS)
CHOSEN = $(filter $(PARTS) $(addsuffix .%,$(PARTS)),$(ALL_PARTS))

gate: $(TEST_ENVIRONMENTS)  ## the static checks and the tests with the mark `gate`, as CI runs them after `test` (as root)
	@$(call in_lanes,$(GATE_PARTS))

gate-compiled: $(VENV)/.dev $(VENV)/.swarm  ## one PART of the gate's tests on the compiled build
	$(call run_tests,1,$(BIN),tests -m "gate and not (household or cpython or bench or soak)")

gate-household: $(PURE)/.dev household-cache  ## one PART of the gate's tests in the household
	$(call run_household,gate and household)

# `test-all` skips a part that has passed in this checkout, until any file changes. A run with ARGS does not count.
PASSED := $(WORK)/passed
TESTED := $(shell find swarm sims tests tools docs examples typings -type f -not -name '*.pyc') \
	$(wildcard *.md *.toml .*.toml) Makefile setup.py
$(PASSED)/%: $(TESTED)
	@mkdir -p $(PASSED) && touch $@.began
	@$(MAKE) $(call goal_of,$*)
	@$(if $(ARGS),,mv $@.began $@)

static: lint types contracts docs  ## every check that runs no test

# pytest exits with 5 when a part has no test.
changed-part:  ## one PART of the tests of `changed`
	$(call run_tests,0,$(PURE_BIN),tests --only $(ROOT)/$(WORK)/changed.txt -m "not (cpython or bench or soak)") || [[ $$? == 5 ]]

costs: $(PURE)/.dev $(PURE)/.swarm  ## record what fixed workloads cost; a test fails if a count rises by 5%
	@rm -rf $(RUN) && mkdir -p $(RUN) && cp -R tests $(RUN)
	cd $(RUN) && $(PURE_BIN)/python -m tests.costs.counts $(ROOT)/tests/costs/counts.json

durations:  ## record how long each test file took in the last runs; the lanes are balanced by it
	$(PYTHON) tests/lanes.py $(WORK)/run

# Checks of the text -------------------------------------------------------------------------------------

lint: $(VENV)/.dev  ## format check and ruff
	$(BIN)/ruff format --check $(LINTED)
	$(BIN)/ruff check $(LINTED)

types: $(VENV)/.dev  ## mypy, strict; and no unlisted use of a name that macOS or Windows lacks
	$(BIN)/mypy
	$(BIN)/python tools/platform_names.py

contracts: $(VENV)/.dev  ## who may import whom
	PYTHONPATH=$(ROOT) $(BIN)/lint-imports tools/import_contracts.toml --no-cache

tidy: $(VENV)/.dev $(VENV)/.swarm  ## names, docstrings, documents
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

household-cache: $(PURE)/.swarm  ## fetch the Pythons and packages of the household (with micromamba)
	env -u PYTHONPATH $(PURE_BIN)/python -P tests/netns/household_cache.py

define run_household
$(call run_tests,0,$(PURE_BIN),tests/netns -m "$(1) and not (bench or soak)" --junitxml report.xml)
@if grep -q '<skipped' $(RUN)/report.xml; then echo "tests of the household were skipped" >&2; exit 1; fi
endef

household: $(PURE)/.dev household-cache  ## a laptop drives boards with other Pythons and no packages (as root, with micromamba)
	$(call run_household,household)

differential: $(PURE)/.dev household-cache  ## DIFFERENTIAL_SECONDS of generated programs beside their local runs (as root; ARGS=--help)
	@rm -rf $(RUN) && mkdir -p $(RUN) && cp -R tests examples $(RUN)
	env PYTHONPATH=$(call absolute,$(RUN)) SWARM_REPOSITORY=$(ROOT) $(PURE_BIN)/python -P -m tests.differential \
		--seconds $(DIFFERENTIAL_SECONDS) $(ARGS)

regressions: ## the same programs on this code and on the last release; run it for every release
	$(MAKE) differential ARGS="--against 0.10.0 $(ARGS)"

windows: $(PURE)/.dev $(PURE)/.swarm  ## the household's programs from Python for Windows (as root; installs Wine if it is missing)
	env -u PYTHONPATH $(PURE_BIN)/python -m tests.netns.wine
	$(call run_tests,0,$(PURE_BIN),tests/netns/from_windows.py)

windows-founder: $(PURE)/.dev $(PURE)/.swarm  ## the README's commands from Python for Windows, from `pip install` on (likewise)
	env -u PYTHONPATH $(PURE_BIN)/python -m tests.netns.wine
	$(call run_tests,0,$(PURE_BIN),tests/netns/founder_on_windows.py)

test-mac: $(PURE)/.dev $(PURE)/.swarm  ## one PART of `test` on an imitated Mac (as root)
	@rm -rf $(RUN) && mkdir -p $(RUN) && cp -R tests examples $(RUN) && chown -R nobody $(RUN)
	cd $(RUN) && env PYTHONPATH=$(call absolute,$(RUN)) SWARM_REPOSITORY=$(ROOT) SWARM_EXPECT_COMPILED=0 \
		$(PURE_BIN)/python -P -m tests.netns.mac pytest $(PYTEST_ARGUMENTS) tests -m $(QUICK) $(ARGS)

e2e: $(VENV)/.dev $(VENV)/.swarm  ## whole nodes on the loopback, crashes and restarts, on the compiled build
	$(call run_tests,1,$(BIN),tests $(WITHOUT_CORES) -m "e2e and not (netns or cpython or bench or soak)")

cpython: $(PURE)/.dev $(PURE)/.swarm  ## CPython's own tests of its pools, under `swarm python`
	$(call run_tests,0,$(PURE_BIN),tests/e2e/compat/test_pools.py -m cpython)

pure: $(PURE)/.dev $(PURE)/.swarm  ## one PART of `test`
	$(call run_tests,0,$(PURE_BIN),tests -m $(QUICK))

pure-all: $(PURE)/.dev $(PURE)/.swarm  ## all that needs no real network, whole meshes in the simulator too, on the pure build
	$(call run_tests,0,$(PURE_BIN),tests -m "smoke or not (bench or soak or netns or integration or e2e)")

lowest: $(LOWEST)/.dev $(PURE)/.swarm  ## everyday use with the lowest versions that pyproject.toml allows
	@$(LOWEST)/bin/python $(PIP) install --no-index --no-deps --force-reinstall $(WHEELS)/pure/swarm_mesh-*.whl
	$(call run_tests,0,$(call absolute,$(LOWEST))/bin,tests/e2e/test_quickstart.py tests/e2e/test_dependencies.py)

parity: $(VENV)/.swarm $(PURE)/.swarm  ## equal traces of the simulator from both builds, under two hash seeds
	@$(BIN)/python tools/parity.py $(BIN)/python $(PURE_BIN)/python

sim: $(VENV)/.swarm  ## SEEDS random faulty runs of whole meshes in the simulator
	env -u PYTHONPATH $(BIN)/python -P -m sims.soak --seeds $(SEEDS)

planted: $(VENV)/.swarm  ## plant known bugs in copies of the sources and see which checker finds each
	env -u PYTHONPATH $(BIN)/python -P -m sims.planted --record sims/planted/seeds.toml

faults: $(PURE)/.dev  ## plant faults in copies of the client, pools, workspace and steps, and see which tests catch each
	$(PURE_BIN)/python tools/plant_faults.py $(ARGS)

model: $(VENV)/.swarm  ## search all states of the model of elections and keeping, hold the simulator against it
	env -u PYTHONPATH $(BIN)/python -P -m sims.model

endure: $(VENV)/.dev $(VENV)/.swarm  ## tests that take minutes each, and one of two hours (as root)
	$(call run_tests,1,$(BIN),tests -m soak)

chaos: $(VENV)/.dev $(VENV)/.swarm  ## CHAOS_SECONDS of faults on seven real nodes, told by CHAOS_SEED (as root)
	@rm -rf $(RUN) && mkdir -p $(RUN) && cp -R tests examples $(RUN)
	cd $(RUN) && env PYTHONPATH=$(call absolute,$(RUN)) $(BIN)/python -P -m tests.chaos \
		--seconds $(CHAOS_SECONDS) --seed "$(CHAOS_SEED)" --out $(call absolute,$(WORK))/chaos $(ARGS)

calibrate: $(VENV)/.dev $(VENV)/.swarm  ## RUNS of one scenario in namespaces beside simulated ones (as root)
	@rm -rf $(RUN) && mkdir -p $(RUN) $(WORK)/calibration && cp -R tests examples $(RUN)
	cd $(RUN) && env PYTHONPATH=$(call absolute,$(RUN)) $(BIN)/python -P -m tests.netns.calibration \
		--repetitions $(RUNS) --out $(call absolute,$(WORK))/calibration

# Environments are made when missing, from the package indices of Python and Debian; BOARDS= leaves out the userlands.
versions: $(VENV)/.dev $(VENV)/.swarm $(PURE)/.swarm  ## one mesh of PYTHONS and of emulated BOARDS (as root)
	@$(BIN)/python tools/versions.py --work $(WORK)/versions --wheels $(WHEELS)/pure \
		$(addprefix --board=,$(BOARDS)) $(PYTHONS) -- $(MAKE) mixed

mixed: $(VENV)/.dev $(VENV)/.swarm  ## the tests of `make versions` alone, in its environments
	$(call run_tests,,$(BIN),tests/netns/test_versions.py)

guests: export SWARM_GUESTS := $(CURDIR)/$(WORK)/guests
guests: export SWARM_WHEELS := $(CURDIR)/dist
guests: $(PURE)/.dev $(PURE)/.swarm  ## emulated GUESTS join by an image, a card or a pasted line; after `make wheels` (as root)
	$(PURE_BIN)/python -m tests.netns.guests "$(SWARM_GUESTS)" $(GUESTS)
	$(call run_tests,0,$(PURE_BIN),tests/netns/test_guests.py -s)

test-phone: $(PURE)/.dev household-cache  ## an imitated phone, and a node without what small boards lack (as root)
	$(call run_tests,0,$(PURE_BIN),tests/netns/test_phone.py tests/netns/test_bare_boards.py)

bench: $(VENV)/.bench $(RAY)/.ray $(VENV)/.swarm  ## benchmarks, such as tasks beside the process pool, Ray and dask
	$(call run_tests,1,$(BIN),tests -m bench -s)

gain: $(VENV)/.dev $(VENV)/.swarm  ## measure and draw the README's plot (as root; over an hour; resumes; ARGS=--help)
	@rm -rf $(RUN) && mkdir -p $(RUN) && cp -R tests examples $(RUN)
	env PYTHONPATH=$(call absolute,$(RUN)) SWARM_REPOSITORY=$(ROOT) $(BIN)/python -P -m tests.bench.gain --json docs/figures/gain.json $(ARGS)
	$(BIN)/python tools/plot_gain.py

picture: $(PURE)/.dev $(PURE)/.swarm  ## run the demo and draw its terminal for the README
	env -u PYTHONPATH $(PURE_BIN)/python -m tests.bench.demo_picture

failover: $(VENV)/.bench $(RAY)/.ray $(VENV)/.swarm  ## kill leaders RUNS times, and what dask and Ray do then (as root)
	@rm -rf $(RUN) && mkdir -p $(RUN) $(WORK) && cp -R tests examples $(RUN)
	cd $(RUN) && env PYTHONPATH=$(call absolute,$(RUN)) SWARM_REPOSITORY=$(ROOT) $(BIN)/python -P -m tests.bench.failover \
		--rounds $(RUNS) --out $(call absolute,$(WORK))/failover.json $(ARGS)

# Goes on where it was interrupted, as long as the sources are the same. ARGS goes to the part with real nodes.
MEASURED := $(ROOT)/$(WORK)/membership
membership: $(VENV)/.dev $(VENV)/.swarm  ## membership beside Serf in namespaces (as root, an hour) and in the simulator
	@rm -rf $(RUN) && mkdir -p $(RUN) $(MEASURED) && cp -R tests examples $(RUN)
	cd $(RUN) && env PYTHONPATH=$(call absolute,$(RUN)) $(BIN)/python -P -m tests.bench.membership \
		--out $(MEASURED)/real.json $(ARGS)
	env -u PYTHONPATH $(BIN)/python -P -m sims.lab.swim.membership --out $(MEASURED)/simulated.json
	cd $(RUN) && env PYTHONPATH=$(call absolute,$(RUN)) $(BIN)/python -P -m tests.bench.membership.report \
		--real $(MEASURED)/real.json --simulated $(MEASURED)/simulated.json --plots $(MEASURED)/plots

soak: $(VENV)/.swarm  ## SOAK_SEEDS random trials; goes on where it stopped, keeps shrunk cases that fail
	@mkdir -p $(WORK)/soak
	env -u PYTHONPATH $(BIN)/python -P -m sims.soak --seeds $(SOAK_SEEDS) \
		--state $(WORK)/soak/state.json --keep $(WORK)/soak/failed

fuzz: $(PURE)/.dev $(PURE)/.swarm  ## every decoder, FUZZ_SECONDS in all; keeps inputs that are finds
	@rm -rf $(RUN) && mkdir -p $(RUN) $(WORK)/fuzz && cp -R tests $(RUN)
	cd $(RUN) && env PYTHONPATH=$(call absolute,$(RUN)) $(PURE_BIN)/python -P -W error -m tests.fuzz \
		--seconds $(FUZZ_SECONDS) --keep $(call absolute,$(WORK))/fuzz/finds $(ARGS)
