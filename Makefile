# The single entry to everything. `make` lists the main targets; each makes what it needs, the first time from the
# package index, later without a network.
#
#   make PYTHON=python3.13 VENV=.venv-3.13 test     another Python
#   make unit ARGS="-k timers -x"                   more arguments for pytest

# Apple's make 3.81 has no .SHELLFLAGS.
SHELL := /bin/bash -eu -o pipefail
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.NOTPARALLEL:
MAKEFLAGS += --no-builtin-rules --no-print-directory

# Packages are installed without bytecode, which is quicker; if it is never cached, every node compiles trio again.
unexport PYTHONDONTWRITEBYTECODE

PYTHON ?= python3
# The lowest versions of the libraries have no builds for a new Python.
OLDEST_PYTHON ?= $(firstword $(wildcard /usr/bin/python3.11) python3.11)
# Ray has no build for a newer one.
PYTHON_FOR_RAY ?= python3.14
VENV ?= .venv
PURE ?= $(VENV)-pure
LOWEST ?= $(VENV)-lowest
DEMO ?= $(VENV)-demo
RAY := .venv-ray
ARGS ?=
PART ?= 1/1
# How many lanes `gate` and `test-all` run at once.
LANES ?= 4
WORK := .build
# `make changed` looks at everything since it last passed, else since the upstream branch, else the last commit.
BASE ?= $(shell cat $(WORK)/changed.passed 2>/dev/null || git merge-base HEAD @{upstream} 2>/dev/null || echo HEAD~)
CHANGED_SECONDS ?= 450

HASH := \#
# Absolute paths are quoted for the shell, since they may have spaces.
absolute = "$(abspath $(1))"
ROOT := "$(CURDIR)"
BIN := $(call absolute,$(VENV))/bin
PURE_BIN := $(call absolute,$(PURE))/bin
WHEELS := $(WORK)/$(notdir $(VENV))
PACKAGED := $(shell find swarm sims -type f -not -name '*.pyc') setup.py tools/build_backend.py tools/build_host.py README.md LICENSE
LINTED := swarm sims tools tests examples docs/conf.py setup.py
PIP := -m pip --quiet --disable-pip-version-check

# Tests run on what is installed, never on the sources: from a copy that has no swarm beside it, where
# executors and other child processes can import the tests' own functions.
RUN = $(WORK)/run/$@-$(subst /,of,$(PART))
PYTEST_ARGUMENTS = -c $(ROOT)/pyproject.toml --rootdir $(call absolute,$(RUN)) -p no:cacheprovider --part $(PART) --target $@
# These folders have no tests that use sockets or nodes, and take long to collect.
WITHOUT_CORES := --ignore tests/unit --ignore tests/property --ignore tests/simulation
define run_tests
@rm -rf $(RUN) && mkdir -p $(RUN) && cp -R tests examples $(RUN)
cd $(RUN) && env PYTHONPATH=$(call absolute,$(RUN)) SWARM_REPOSITORY=$(ROOT) SWARM_EXPECT_COMPILED=$(1) \
	$(2)/python -I tests/cpu_time.py $(2)/python -P -m pytest $(PYTEST_ARGUMENTS) $(3) $(ARGS)
endef

# A target with `##` is listed and is no file.
.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.*$(HASH)$(HASH) .*/\1/p' Makefile tools/*.mk)
LIST = awk -F ':.*$(HASH)$(HASH) ' '/^[a-z0-9-]+:.*$(HASH)$(HASH) / { printf "  make %-12s %s\n", $$1, $$2 }'

include tools/environments.mk tools/checks.mk

.PHONY: help
help:
	@$(LIST) Makefile

demo: $(DEMO)/.swarm  ## a graph runs on three local nodes while their leader is killed; the answer is checked
	@env -u PYTHONPATH $(DEMO)/bin/python -P tools/demo.py

test: $(PURE)/.dev $(PURE)/.swarm  ## the quick tests, on the pure build; needs no compiler and no root
	@$(PURE_BIN)/python tools/side_by_side.py 1 "$(MAKE) pure PART=1/3" 2 "$(MAKE) pure PART=2/3" 3 "$(MAKE) pure PART=3/3"

changed: $(VENV)/.dev $(PURE)/.dev $(PURE)/.docs $(PURE)/.swarm  ## the static checks, and the tests near the changes since BASE
	@$(PURE_BIN)/python tools/changed.py $(BASE) $(CHANGED_SECONDS) > $(WORK)/changed.txt
	@$(PURE_BIN)/python tools/side_by_side.py checks "$(MAKE) -k static" \
		$(foreach part,1 2 3,$(part) "$(MAKE) changed-part PART=$(part)/3")
	@$(if $(ARGS),,git rev-parse HEAD > $(WORK)/changed.passed)

# CPython's tests have short timeouts, so they run alone. tools/checks.mk has the parts.
test-all: $(TEST_ENVIRONMENTS)  ## every check and regular test, or some PARTS; resumes (as root)
	@status=0; \
	$(if $(filter cpython,$(CHOSEN)),$(MAKE) $(PASSED)/cpython || status=1;) \
	$(if $(filter-out cpython,$(CHOSEN)),$(call in_lanes,$(filter-out cpython,$(CHOSEN)),$(PASSED)/) || status=1;) \
	$(if $(CHOSEN),,echo "PARTS=$(PARTS) names none of: $(ALL_PARTS)" >&2; status=2;) \
	exit $$status

fmt: $(VENV)/.dev  ## format the code and apply safe fixes
	$(BIN)/ruff check --fix --exit-zero $(LINTED)
	$(BIN)/ruff format $(LINTED)

# The references are generated from the installed pure build: compiled code has no docstrings.
docs: $(PURE)/.docs $(PURE)/.swarm  ## build the manual into .build/docs; warnings are errors
	env -u PYTHONPATH $(PURE_BIN)/python -P -m sphinx -q -E -W --keep-going -b html docs $(WORK)/docs

clean:  ## remove everything that make made
	rm -rf $(VENV) $(PURE) $(LOWEST) $(DEMO) $(RAY) $(WORK) build dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find swarm sims tools tests -name __pycache__ -type d -prune -exec rm -rf {} +

more:  ## list the other targets: parts of the suite, benchmarks, simulations and wheels
	@$(LIST) tools/*.mk
