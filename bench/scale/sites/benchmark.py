"""Three sites with real links, beside Garage. scenarios.py and catching_up.py have each row's method, rates and delays."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from scale.figures import Figure, Skipped
from scale.servers import Options, scratch
from scale.sites import network
from scale.sites.catching_up import CATCH_UPS, REFILL_KEYS, refill
from scale.sites.scenarios import SCENARIOS, Figures, Trial
from scale.sites.stores import Garage, Holdfast, Store

ROWS = [*SCENARIOS, *CATCH_UPS, "refill"]


def sites(options: Options) -> Iterator[Figure]:
    network.require()
    with scratch() as temporary:
        logs = Path(options.sites_logs or temporary)

        def measure(row: str, kind: type[Store], program: str) -> Figures:
            trial = Trial(program, logs / row / kind.__name__.lower(), kind, options.sites_mbit, options.sites_round_trip_ms)
            try:
                return (SCENARIOS | CATCH_UPS)[row](trial)
            except Skipped as reason:
                print(f"sites: {row} is skipped for {kind.__name__}: {reason}", flush=True)
            except RuntimeError as error:
                if kind is Holdfast:
                    raise
                # What Garage cannot do is a result, and must not cost the remaining rows.
                print(f"sites: Garage has failed in {row}: {error}", flush=True)
            return {}

        for row in options.sites_row or ROWS:
            if row == "refill":
                yield from refills(options, logs / row)
                continue
            ours = measure(row, Holdfast, options.binary)
            yield from ours.values()
            theirs = measure(row, Garage, options.garage) if options.garage else {}
            yield from (replace(figure, what=f"Garage: {figure.what}", bar=None, goal=None) for figure in theirs.values())
            if row == "aws-cp" and theirs and not theirs["failed"].value:
                ratio = ours["seconds"].value / theirs["seconds"].value
                yield Figure("time of `aws s3 cp`, to Garage's", ratio, unit=" ×", bar=1.1, goal=0.6)
            if row in CATCH_UPS and "bytes" in theirs:
                ratio = ours["bytes"].value / theirs["bytes"].value
                yield Figure(f"{ours['bytes'].what}, to Garage's", ratio, unit=" ×", goal=1)
    if not options.garage:
        raise Skipped("Garage is not on the PATH, and --garage is not given")


def refills(options: Options, logs: Path) -> Iterator[Figure]:
    keys = options.sites_refill_keys or REFILL_KEYS
    ours = refill(Trial(options.binary, logs / "holdfast"), keys)
    yield from ours.values()
    if not options.sites_baseline:
        print("sites: refill is compared with no release, because --sites-baseline is not given", flush=True)
        return
    for name, earlier in refill(Trial(options.sites_baseline, logs / "baseline"), keys).items():
        ratio = ours[name].value / earlier.value
        yield Figure(f"{name} of a refill, to the baseline's", ratio, f"the baseline took {earlier.value:.1f} s", " ×", bar=1.1, goal=0.5)
