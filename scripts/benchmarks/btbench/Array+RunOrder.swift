// SPDX-License-Identifier: Apache-2.0

extension Array {
  /// The elements in the order for a run. Every second run reverses it, so that no element always comes first.
  func alternated(inRun run: Int) -> [Element] { run.isMultiple(of: 2) ? self.reversed() : self }
}
