// SPDX-License-Identifier: Apache-2.0

// SwiftPM needs a file in each target. Package.swift says why this target exists.
