# `make run` and `make test` are all that a newcomer needs; CONTRIBUTING.md explains the rest.
PYTHON ?= python3
BIN := .venv/bin
INSTALL := $(BIN)/pip install -q --disable-pip-version-check --no-compile
DECLARATIONS := $(wildcard codec/*.pxd sidecar/core/cluster/*.pxd sidecar/core/cluster/checks/*.pxd sidecar/net/*.pxd)
BUILT_FROM := pyproject.toml $(wildcard setup.py) $(DECLARATIONS) $(DECLARATIONS:.pxd=.py)
# Real Kafka leaves its jars here: one download for all runs.
export TIDEGATE_KAFKA_DIR ?= $(CURDIR)/.kafka
# Tests meet the same order of sets, of tests and of examples in every run; at night in every run of one day.
export PYTHONHASHSEED ?= 0
SEED ?= $(shell date +%Y%m%d)
PART ?= 1/1
LOWEST ?= tests/integration/commands/test_every_command.py tests/unit/factory/test_factory.py tests/unit/config/test_key_stores.py
LOCK := $(BIN)/uv pip compile -q --no-strip-extras --universal --python-version 3.11 --generate-hashes --no-emit-index-url --no-header
# Without byte code on disk, each process would compile and rewrite some hundred test modules anew, for ten seconds.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: run example test test-ci test-lowest test-slow coverage check lint style types-linux types-darwin bench mutants nightly soak compare sbom dist lock format clean FORCE

# The demo, which ends by itself where nobody can press Ctrl-C; with BOOTSTRAP=HOST:PORT the sidecar in front of that Kafka.
run: .venv/runtime
ifdef BOOTSTRAP
	$(BIN)/tidegate run --bootstrap $(BOOTSTRAP)
else
	@if [ -t 1 ]; then exec $(BIN)/tidegate demo; else exec $(BIN)/tidegate demo --seconds 10; fi
endif

# The Factory example of docs/reference/python.md on real Kafka with a late broker, with and without the sidecar.
example: .venv/dev
	$(BIN)/python -m tests.support.factory_example

# Two processes for each core, because these tests wait for almost half of their time.
test: .venv/dev
	$(BIN)/pytest -q -n $$((2 * $$(getconf _NPROCESSORS_ONLN))) --maxprocesses 8 --dist worksteal --stages=quick $(PYTEST)

# Two processes on any machine, because each has a Kafka cluster.
test-ci: .venv/kerberos
	$(BIN)/pytest -q -n 2 --stages=ci $(PYTEST)

# The lowest versions that pyproject.toml allows hide the locked ones, also from the processes that a test starts.
test-lowest: .venv/dev .venv/lowest
	PYTHONPATH="$$PWD/.venv/lowest" $(BIN)/pytest -q $(LOWEST) $(PYTEST)

test-slow: .venv/kerberos
	$(BIN)/pytest -q -n 2 --stages=ci,slow $(PYTEST)

coverage: .venv/kerberos
	TIDEGATE_INTERPRETED=1 $(BIN)/pytest -q -n 2 --cov --cov-fail-under=85 $(PYTEST)

lint: style types-linux types-darwin

style: .venv/dev
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/lint-imports

types-linux: .venv/dev
	$(BIN)/mypy --platform linux

types-darwin: .venv/dev
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin

check: lint test

bench: .venv/dev
	$(BIN)/python -m tests.benchmarks $(BENCH)

mutants: .venv/dev
	$(BIN)/python -m tests.mutants $(MUTANTS)

nightly: .venv/kerberos
	TIDEGATE_NIGHTLY=1 PYTHONHASHSEED=$(SEED) $(BIN)/pytest -n 2 --randomly-seed=$(SEED) --hypothesis-seed=$(SEED) --part=$(PART) $(PYTEST)

soak: .venv/dev
	$(BIN)/python -m tests.soak $(SOAK)

compare: .venv/dev
	$(BIN)/python -m tests.comparison $(COMPARE)

format: .venv/dev
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

sbom: .venv/dev
	mkdir -p dist
	$(BIN)/python deploy/sbom.py requirements/backend.lock > dist/tidegate.cdx.json
	$(BIN)/python deploy/sbom.py requirements/runtime.lock > dist/tidegate-runtime.cdx.json

# What is published: packages, context of the image and bills of materials. Then the demo, as `uvx tidegate demo` starts it.
dist: sbom
	rm -f dist/tidegate-*.whl dist/tidegate-*.tar.gz
	$(BIN)/uv build -q --python $(BIN)/python -o dist
	tar -czf dist/tidegate-image.tar.gz --exclude=__pycache__ deploy/Dockerfile $$(sed -n 's/^!//p' .dockerignore)
	cd dist && env -u PYTHONPATH ../$(BIN)/uv tool run --isolated --python ../$(BIN)/python \
		--from ./tidegate-*.whl tidegate demo --seconds 5 --json

lock: .venv/dev
	for name in runtime backend dev kerberos msk; do $(LOCK) requirements/$$name.in -o requirements/$$name.lock || exit; done
	$(LOCK) --upgrade --resolution lowest-direct $(addprefix --extra ,aiokafka confluent-kafka kafka-python msk) \
		pyproject.toml -o requirements/lowest.lock

# uv is several times faster than pip, but does not read pip's settings. So pip installs if it has an index of its own, or if uv fails.
# An error of uv goes into a file, because the install has not failed yet.
install_with_uv = { sed -n '/^uv==/,/via/p' requirements/dev.lock > .venv/uv.lock && $(INSTALL) -r .venv/uv.lock \
	&& $(BIN)/uv pip install -q --python $(BIN)/python --require-hashes -r $(1); } 2> .venv/uv.log \
	|| { echo "Installing with pip, which is slower, because uv could not install (see .venv/uv.log)."; false; }
install_locked = { ! $(BIN)/pip config list | grep -q index && { $(call install_with_uv,$(1)); } \
	|| $(INSTALL) --require-hashes -r $(1); }

# pip and uv mistake a half-written package for an installed one. So this file exists from the start of an install
# until `install_compiled` ends. If the file is left over, .venv is made anew.
UNFINISHED := .venv/unfinished
# An error in the sources, after which pip exits with 1, leaves .venv whole.
install_compiled = touch $(UNFINISHED); $(1); status=$$?; [ $$status -gt 1 ] || rm $(UNFINISHED); [ $$status = 0 ]
install_tidegate = echo "Compiling Tidegate."; $(call install_compiled,$(INSTALL) --no-deps --no-build-isolation -e .)

# venv writes `activate` last, and not at all if it cannot install pip. The link to Python breaks if that Python is removed.
.venv/bin/activate: $(if $(wildcard $(UNFINISHED)),FORCE) $(if $(realpath .venv/bin/python),,FORCE)
	$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "Tidegate needs Python 3.11 or later; name one with PYTHON=")'
	@rm -f $@
	$(PYTHON) -m venv --clear .venv

.venv/runtime: .venv/bin/activate requirements/backend.lock $(BUILT_FROM)
	@test -e .venv/dev || echo "Installing Tidegate's packages into .venv, once; this takes up to a minute."
	@touch $(UNFINISHED)
	@test -e .venv/dev || $(call install_locked,requirements/backend.lock)
	@$(install_tidegate)
	@touch $@

.venv/dev: .venv/bin/activate requirements/dev.lock $(BUILT_FROM)
	@echo "Installing the packages of the tests into .venv; this takes about a minute."
	@touch $(UNFINISHED)
	@$(call install_locked,requirements/dev.lock)
	@$(install_tidegate)
	@touch $@ .venv/runtime

# gssapi is compiled, for which `make test` need not wait. Without the headers of Kerberos, its tests are skipped.
.venv/kerberos: .venv/bin/activate requirements/kerberos.lock | .venv/dev
	@if command -v krb5-config >/dev/null; then \
		$(call install_compiled,CFLAGS=-O0 $(INSTALL) --require-hashes -r requirements/kerberos.lock) && touch $@; fi

.venv/lowest: requirements/lowest.lock .venv/bin/activate | .venv/dev
	rm -rf $@ $@.new
	@$(call install_locked,$< --target $@.new)
	mv $@.new $@

clean:
	rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .hypothesis *.egg-info build dist
