# SPDX-License-Identifier: Apache-2.0
"""A bank with one file for each account, in /bank. Every audit finds the same total."""

from blocktree import Domain, Transaction


def open_account(domain: Domain, name: str, amount: int) -> None:
    domain.write(f"/bank/{name}", b"%d" % amount, create=True)


def transfer(domain: Domain, source: str, target: str, amount: int) -> bool:
    def move(transaction: Transaction) -> bool:
        funds, received = int(transaction.read(source)), int(transaction.read(target))
        if not 0 <= amount <= funds:
            return False
        transaction.write(source, b"%d" % (funds - amount))
        transaction.write(target, b"%d" % (received + amount))
        return True

    return domain.transact("/bank", move, permanent=True)


def balances(domain: Domain) -> dict[str, int]:
    return {name: int(file.data) for name, file in domain.read_files("/bank").items()}
