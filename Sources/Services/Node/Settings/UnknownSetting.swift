// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// A setting that has no effect. It does not prevent the start, because it may be meant for another release.
package struct UnknownSetting: Hashable, Sendable {
  package let name: String
  /// The most similar known name, as it is written in the source.
  package let nearest: String
  /// The path of a file, or `environment`.
  package let source: String

  /// All settings that ``NodeConfiguration`` reads.
  static let knownNames: [String] = [
    "listen", "advertise", "threads", "log.level", "log.format", "shutdown.graceSeconds", "store.checkpointBytes",
    "cluster.heartbeatMilliseconds", "cluster.leases", "scrub.rateBytes", "scrub.intervalHours", "limits.connections",
    "limits.idleSeconds", "dns.name", "dns.servers", "metrics.listen", "traces.endpoint", "traces.ratio",
    "traces.paths", "cluster.seeds",
  ]

  private static let countPerFileMax: Int = 32
  private static let variablePrefix: String = "BLOCKTREE_"

  static func find(among names: [String], in file: String) -> [UnknownSetting] {
    names.filter { !self.knownNames.contains($0) }.prefix(self.countPerFileMax).map {
      UnknownSetting(name: $0, nearest: self.nearest(to: $0).name, source: file)
    }
  }

  /// Finds variables that resemble a setting or begin with its group. Other programs use the same prefix.
  static func find(in environment: [String: String]) -> [UnknownSetting] {
    let known = self.knownNames.map(self.variable)
    let groups = self.knownNames.map { self.variable(String($0.prefix { $0 != "." })) + "_" }
    return environment.keys.filter { $0.hasPrefix(self.variablePrefix) && !known.contains($0) }.sorted().compactMap {
      (variable: String) -> UnknownSetting? in
      let name = String(variable.dropFirst(self.variablePrefix.count))
      let nearest = self.nearest(to: name)
      guard nearest.distance <= name.count / 3 || groups.contains(where: (variable + "_").hasPrefix) else { return nil }
      return UnknownSetting(name: variable, nearest: self.variable(nearest.name), source: "environment")
    }
  }

  /// The name of a setting in the environment.
  static func variable(_ name: String) -> String {
    self.variablePrefix + name.map { $0 == "." ? "_" : $0.isUppercase ? "_\($0)" : $0.uppercased() }.joined()
  }

  /// Ignores case and separators. A missing beginning or end, such as the group or the unit, counts as two changes.
  private static func nearest(to name: String) -> (distance: Int, name: String) {
    func letters(_ name: String) -> [UInt8] { Array(name.lowercased().filter(\.isLetter).utf8) }
    let typed = letters(name)
    return self.knownNames.map { (known: String) -> (distance: Int, name: String) in
      let distance = Spelling.distance(typed, letters(known))
      return (letters(known).contains(typed) ? min(distance, 2) : distance, known)
    }.min { $0.distance < $1.distance } ?? (0, name)
  }
}
