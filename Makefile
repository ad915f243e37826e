# Everything runs in a virtual environment of its own, made on first use.
PYTHON ?= $$(packaging/find-python)
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed
# The demo does not wait for the development tools.
DEMO_STAMP := $(VENV)/.installed-demo

# Container images often set this. Every pytest process would then compile all tests again.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: demo showcase playground check collect test test-ci durations test-all test-full test-release test-long pins lab lab-sid chaos endurance browser bench package deb lint reference sim campaign fuzz model clean

demo: $(DEMO_STAMP)
	$(BIN)/gossipsa demo --out out/demo --format png
	@echo "To kill, pause and cut off gateways yourself, in a browser: make playground"

# Real strongSwan through a power cut and a reboot, with gossipsa and with keepalived. Needs root.
# It does not use .venv, which would then belong to root.
showcase:
	@tests/showcase/run

# A local mesh with its web page, where you can kill, pause and isolate gateways.
playground: $(DEMO_STAMP)
	$(BIN)/python -m examples.playground

# About a minute.
check: lint
	$(BIN)/pytest -q -m 'quick and not (slow or long)' -n auto --dist worksteal

# Imports every test, which also compiles it for the processes of tests/run.
collect: $(STAMP)
	$(BIN)/pytest --collect-only -qqq >$(VENV)/collected || { cat $(VENV)/collected; false; }

test: $(STAMP)
	@tests/run

# Adds the guards of tests/guards.py, the kept schedules and three labs. Needs root.
test-ci: $(STAMP)
	RESUME=$(RESUME) tests/run ci

# Times the tests again, or those in TESTS, and updates tests/durations.txt. Without root, some keep their old entry.
durations: $(STAMP)
	$(BIN)/pytest -q --store-durations -m 'not (lab or long)' $(TESTS)

# Adds all slow tests.
test-all: $(STAMP)
	GOSSIPSA_SLOW=1 tests/run

# All suites, without or with the few tests that are left to a release. Needs root.
# These targets, test-long and lab record each result in out/results. RESUME=1 runs only what failed or is missing there.
test-full test-release: collect
	RESUME=$(RESUME) tests/run $(@:test-%=%)

RECORD = --record=out/results/$@$(PART:%=-%) $(if $(filter-out 0,$(RESUME)),--resume)

test-long: $(STAMP)
	$(BIN)/pytest -m 'long and not lab' -n auto --dist worksteal $(RECORD)

# Real kernels. Needs root. GOSSIPSA_LAB_SYSTEMS=debian13 runs every test on that system,
# and PART=scenarios, acceptance, matrix or other selects one part.
lab: $(STAMP)
	$(if $(filter-out scenarios acceptance matrix other,$(PART)),$(error PART must be scenarios, acceptance, matrix or other))
	GOSSIPSA_LAB=required $(BIN)/pytest -m 'lab$(PART:%=_%) and not release' -n auto --dist loadgroup --no-loadscope-reorder $(RECORD)

# Takeovers on Debian unstable, which changes daily and is therefore not part of CI. Needs root.
lab-sid: $(STAMP)
	GOSSIPSA_LAB=required GOSSIPSA_LAB_SYSTEMS=sid $(BIN)/pytest -m lab tests/system/test_takeover.py

# A random history on a mesh, compared with a plain strongSwan gateway. Needs root.
# SEED, CLIENTS, FAULTS and MESH choose what is drawn, and LIFE draws so many minutes of ordinary life instead of faults.
# HISTORY names files or fixed histories instead.
CHAOS = $(BIN)/python -m tests.lab.acceptance.chaos $(SEED) $(HISTORY) $(MESH:%=--mesh %)
chaos: $(STAMP)
	$(CHAOS) $(CLIENTS:%=--clients %) $(FAULTS:%=--faults %) $(LIFE:%=--life %)

# Many faults, and then an hour of ordinary life, which runs even if the first history has failed.
endurance: $(STAMP)
	$(CHAOS) --clients $(or $(CLIENTS),25) --faults $(or $(FAULTS),60); status=$$?; \
	$(CHAOS) --clients $(or $(CLIENTS),12) --life $(or $(LIFE),60) && exit $$status

# The live page in a real Chromium: needs Debian's package chromium-driver.
browser: $(STAMP)
	$(BIN)/pytest -m long tests/cli/web

# On the Python of the packages.
bench: $(STAMP)
	"$$($(BIN)/python -m tests.lab.interpreter)" -m tests.bench

sim: $(STAMP)
	$(BIN)/python -m sim all --seeds 0..19

campaign: $(STAMP)
	$(BIN)/python -m sim campaign --seeds 0..9999 --jobs 2

# Coverage-guided where there is a wheel of atheris for this Python, else plain mutation.
fuzz: $(STAMP)
	-$(BIN)/pip install --quiet --disable-pip-version-check -e '.[fuzz]'
	$(BIN)/python -m tests.fuzz all --executions $(or $(EXECUTIONS),100000)

model: $(STAMP)
	$(BIN)/python -m formal

# The packages for this machine's architecture. Needs no development tools.
package: $(DEMO_STAMP)
	$(BIN)/pip install --quiet --disable-pip-version-check -c constraints.txt build py-rattler
	$(BIN)/python packaging/debian_package.py

# For amd64 and arm64: out/gossipsa_*.deb, and out/gossipsa-client_*.deb.
deb: $(STAMP)
	$(BIN)/python packaging/debian_package.py --architecture all

lint: $(STAMP)
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/lint-imports
	$(BIN)/mypy

# Regenerates docs/reference from the code. A test fails while the pages are out of date.
reference: $(STAMP)
	$(BIN)/python -m tools.reference

clean:
	rm -rf $(VENV) .python out build *.egg-info

# Upgrades all pins: the libraries, and the packages' Python with its OpenSSL.
pins:
	python="$(PYTHON)" && "$$python" -m venv --clear out/pins
	out/pins/bin/pip install --quiet --disable-pip-version-check -e '.[dev,demo]'
	{ echo '# The versions in .venv. `make pins` upgrades them.'; \
		out/pins/bin/pip freeze --exclude-editable | LC_ALL=C sort -f -t= -k1,1; } >constraints.txt
	out/pins/bin/python packaging/debian_package.py --pin-python

$(DEMO_STAMP): pyproject.toml constraints.txt
	@test -x $(BIN)/pip -a -x $(BIN)/python$$(cat .python-version) || { python="$(PYTHON)" && "$$python" -m venv --clear $(VENV); }
	$(BIN)/pip install --quiet --disable-pip-version-check -c constraints.txt -e '.[demo]'
	touch $@

$(STAMP): $(DEMO_STAMP)
	$(BIN)/pip install --quiet --disable-pip-version-check -c constraints.txt -e '.[dev,demo]'
	touch $@

.PHONY: bundled release

# Pins the libraries of the Debian packages to constraints.txt. A change raises the packages' revision.
bundled: $(STAMP)
	$(BIN)/python packaging/debian_package.py --pin

# The wheel, the source archive, all Debian packages and their checksums, in out/release. Needs root.
# TAG=vX.Y.Z also checks the version, the changelog and the checkout.
release: $(DEMO_STAMP)
	$(BIN)/pip install --quiet --disable-pip-version-check -c constraints.txt build py-rattler
	packaging/release
