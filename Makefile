# Everything runs in a virtual environment of its own, made on first use.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed

# Processes and kernels run in real time, and the machine may be busy: what fails is run once more, one by one.
in_real_time = $(BIN)/pytest $(1) || $(BIN)/pytest $(1) -n 0 --last-failed --last-failed-no-failures none

.PHONY: demo playground test lab endurance browser bench deb lint sim campaign fuzz model clean

demo: $(STAMP)
	$(BIN)/python -m examples.demo --out out/demo
	@echo "To kill, pause and cut off gateways yourself, in a browser: make playground"

# The live page of a mesh that is there to be broken.
playground: $(STAMP)
	$(BIN)/python -m examples.playground

test: $(STAMP)
	$(call in_real_time,-m 'not alone and not long' -n auto --dist worksteal)
	$(call in_real_time,-m 'alone and not lab')
	$(if $(GOSSIPSA_LAB),$(call in_real_time,-m 'lab and not long' -n auto --dist loadgroup))

# On Debian 12 and Debian 13: two kernels side by side. GOSSIPSA_LAB_SYSTEMS=debian13 chooses one.
lab: $(STAMP)
	GOSSIPSA_LAB=required $(BIN)/pytest -m lab -n auto --dist loadgroup tests/lab

# Ten minutes of faults on this machine's own system. It computes little, and so it can run beside `make test`.
endurance: $(STAMP)
	GOSSIPSA_LAB=required GOSSIPSA_LAB_SYSTEMS=$$($(BIN)/python -c 'from tests.lab import systems; print(systems.own().name)') \
		$(BIN)/pytest -m lab -p no:cacheprovider tests/lab/test_endurance.py

# The live page in a real Chromium: needs Debian's package chromium-driver.
browser: $(STAMP)
	$(BIN)/pytest -m long tests/page

bench: $(STAMP)
	$(BIN)/python -m tests.bench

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

# For Debian 12 and 13: out/gossipsa_*.deb, and out/gossipsa-client_*.deb.
deb: $(STAMP)
	$(BIN)/python packaging/debian_package.py --system debian12
	$(BIN)/python packaging/debian_package.py --system debian13

lint: $(STAMP)
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy

clean:
	rm -rf $(VENV) out build *.egg-info

$(STAMP): pyproject.toml
	$(PYTHON) -m venv $(VENV)
	$(BIN)/pip install --quiet --disable-pip-version-check -e '.[dev,demo]'
	touch $@
