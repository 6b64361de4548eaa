// SPDX-License-Identifier: Apache-2.0

/// A world cannot begin, or its director cannot continue.
package struct SimulationError: Error, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }
}
