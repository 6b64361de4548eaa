// SPDX-License-Identifier: Apache-2.0

/// An error that ends a test, with the reason.
package struct TestError: Error, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }
}
