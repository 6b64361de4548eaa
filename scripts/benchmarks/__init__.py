# SPDX-License-Identifier: Apache-2.0
"""Benchmarks that only drive programs. README.md explains their figures."""
