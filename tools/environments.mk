# Virtual environments and builds; part of the Makefile.

venv: $(VENV)/.dev  ## make the environment with every tool, without swarm itself

build: $(VENV)/.swarm  ## build the compiled wheel and install it

$(VENV)/.made $(PURE)/.made $(LOWEST)/.made $(DEMO)/.made $(RAY)/.made: %/.made:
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

$(LOWEST)/.made: override PYTHON := $(OLDEST_PYTHON)
$(LOWEST)/.dev: $(LOWEST)/.made pyproject.toml tools/constraints.txt tools/requirements.py
	@echo "installing the lowest allowed versions into $(LOWEST)"
	@$(LOWEST)/bin/python tools/requirements.py --lowest runtime sensors qr joblib dask > $(LOWEST)/requirements.txt
	@$(LOWEST)/bin/python $(PIP) install --no-compile --use-pep517 -r $(LOWEST)/requirements.txt \
		$$(grep -E '^(pytest|pytest-timeout|hypothesis|pandas)==' tools/constraints.txt)
	@touch $@

$(VENV)/.bench: $(VENV)/.dev
	@$(BIN)/python tools/requirements.py bench > $(VENV)/requirements.txt
	@$(BIN)/python $(PIP) install --no-compile -c tools/constraints.txt -r $(VENV)/requirements.txt
	@touch $@

$(RAY)/.made: override PYTHON := $(PYTHON_FOR_RAY)
$(RAY)/.ray: $(RAY)/.made pyproject.toml tools/constraints.txt tools/requirements.py
	@echo "installing Ray into $(RAY)"
	@$(RAY)/bin/python tools/requirements.py bench-ray > $(RAY)/requirements.txt
	@$(RAY)/bin/python $(PIP) install -c tools/constraints.txt -r $(RAY)/requirements.txt
	@touch $@

define build_and_install
@echo "building swarm for $(1)"
@rm -rf $(WHEELS)/$(2) *.egg-info
@$(1)/bin/python -m pip wheel --verbose --disable-pip-version-check --no-build-isolation --no-deps --wheel-dir $(WHEELS)/$(2) . 2>&1 \
	| tee $(1)/build.log | { grep --line-buffered -E '^ *swarm(:| is) ' || true; } || { tail -n 60 $(1)/build.log; false; }
@$(1)/bin/python $(PIP) install --no-index --no-deps --force-reinstall $(WHEELS)/$(2)/swarm_mesh-*.whl
@touch $@
endef

$(VENV)/.swarm: export SWARM_MYPYC ?= 1
$(VENV)/.swarm: $(VENV)/.runtime $(PACKAGED)
	$(call build_and_install,$(VENV),default)

$(PURE)/.swarm: export SWARM_MYPYC := 0
$(PURE)/.swarm: $(PURE)/.runtime $(PACKAGED)
	$(call build_and_install,$(PURE),pure)

$(DEMO)/.swarm: $(DEMO)/.runtime $(PACKAGED)
	@$(if $(SWARM_MYPYC),,echo "to start at once, without compiling: make demo SWARM_MYPYC=0")
	$(call build_and_install,$(DEMO),demo)

# Goes on where it was interrupted. Needs apt, the cross compilers, and a Python of each target's version.
wheels: $(VENV)/.runtime  ## the wheels of TARGETS in dist: pure, and compiled for Debian 12 and 13 on three architectures
	@$(BIN)/python tools/build_wheels.py --work $(WORK)/wheels --out dist $(ARGS) $(TARGETS)
