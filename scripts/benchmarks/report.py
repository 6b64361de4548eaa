# SPDX-License-Identifier: Apache-2.0
"""Prints figures as they come, and their medians as Markdown at the end."""

import math
import statistics
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

# The time of a job that failed or was stopped. In a median, it counts as the longest.
UNFINISHED: float = math.inf


def number(value: float) -> str:
    if value == UNFINISHED:
        return "unfinished"
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def cell(values: list[float]) -> str:
    if not values:
        return ""
    spread = f" ({number(min(values))} to {number(max(values))})" if len(set(values)) > 1 else ""
    return number(statistics.median(values)) + spread


@dataclass
class Column:
    """The figures of one system, or of one size."""

    title: str
    rows: dict[str, list[float]] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    def add(self, row: str, value: float) -> None:
        self.rows.setdefault(row, []).append(value)
        self.announce(f"{row}: {number(value)}")

    @contextmanager
    def attempt(self, part: str) -> Iterator[None]:
        """Records an error of the block, so that the other parts go on."""
        try:
            yield
        except Exception as error:
            self.failures.append(f"{part}: {' '.join(str(error).split()) or repr(error)}")
            self.announce(f"FAILED: {self.failures[-1]}")

    def announce(self, text: str) -> None:
        print(f"{time.strftime('%X')} {self.title}: {text}", file=sys.stderr, flush=True)


def ratios(table: dict[str, Column]) -> dict[str, Column]:
    """Divides the medians of the first column by those of each other column."""
    (_, first), *others = table.items()
    result: dict[str, Column] = {}
    for name, other in others:
        column: Column = result.setdefault(f"relative to {name}", Column(name))
        for row in first.rows.keys() & other.rows.keys():
            if 0 < (base := statistics.median(other.rows[row])) < UNFINISHED:
                column.rows[row] = [statistics.median(first.rows[row]) / base]
    return result


class Report:
    """When its block ends, prints the tables, also after Ctrl-C. Exits with status 1 if a part has failed."""

    def __init__(self, shows_ratios: bool = False) -> None:
        self._shows_ratios: bool = shows_ratios
        self._tables: dict[str, dict[str, Column]] = {}
        self._tables_with_ratios: set[str] = set()

    def column(self, table: str, name: str, shows_ratios: bool = False) -> Column:
        if shows_ratios or self._shows_ratios:
            self._tables_with_ratios.add(table)
        return self._tables.setdefault(table, {}).setdefault(name, Column(f"{table}, {name}"))

    def __enter__(self) -> "Report":
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        failures: list[str] = []
        for title, table in self._tables.items():
            if title in self._tables_with_ratios:
                table.update(ratios(table))
            columns = table.values()
            print(f"\n| {title} | {' | '.join(table)} |\n|{' --- |' * (len(table) + 1)}")
            for row in dict.fromkeys(row for column in columns for row in column.rows):
                print(f"| {row} | {' | '.join(cell(column.rows.get(row, [])) for column in columns)} |")
            failures += [f"{column.title}, {failure}" for column in columns for failure in column.failures]
        for failure in failures:
            print(f"\nNot measured: {failure}")
        if error is KeyboardInterrupt or (failures and error is None):
            sys.exit(1)
