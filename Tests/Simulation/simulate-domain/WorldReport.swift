// SPDX-License-Identifier: Apache-2.0

import DomainSimulation
import Glibc

/// The result of one world, for people and for the summary.
struct WorldReport {
  private let result: WorldResult
  private let options: DirectorOptions

  private static let shownFailuresMax = 3

  init(_ result: WorldResult, _ options: DirectorOptions) { (self.result, self.options) = (result, options) }

  func write() throws {
    let result = self.result
    let counts = [result.operationCount, result.faultCount, Int(result.duration / .milliseconds(1))]
    let coverage = [result.pollCount, result.cachedPollCount, result.recycledSegmentCount, result.snapshotCount]
    var numbers = [result.seed] + counts.map(UInt64.init) + [UInt64(result.failures.count), result.hash]
    numbers += coverage.map(UInt64.init)
    numbers += [result.hasCaughtUpByDifferences, result.hasLostPowerInCatchUp, result.hasEqualStores].map { $0 ? 1 : 0 }
    numbers.append(UInt64(result.longUploadCount))
    try appendLine(numbers.map(String.init).joined(separator: " "), to: WorldFiles.counts)
    if self.options.isTraced {
      print(
        "\nSeed \(result.seed), with \(result.cachedPollCount) of \(result.pollCount) polls from caches, "
          + "\(result.recycledSegmentCount) recycled log segments and \(result.snapshotCount) snapshots:")
      print(result.events.joined(separator: "\n"))
      fflush(nil)
    }
    guard !result.failures.isEmpty else { return }
    print("\nSeed \(result.seed) has failed. Again: \(Options.ownPath) \(self.options.options(forSeed: result.seed))")
    for failure in result.failures.prefix(Self.shownFailuresMax) { print("\n\(failure)") }
    if result.failures.count > Self.shownFailuresMax {
      print("\n… and \(result.failures.count - Self.shownFailuresMax) more")
    }
    fflush(nil)
    for line in result.events { try appendLine(line, to: WorldFiles.events) }
    try appendLine("\(result.seed)", to: WorldFiles.failure)
  }
}

private func appendLine(_ line: String, to path: String) throws {
  guard let file = fopen(path, "a") else { throw SimulationError("\(path): \(String(cString: strerror(errno)))") }
  fputs(line + "\n", file)
  fclose(file)
}
