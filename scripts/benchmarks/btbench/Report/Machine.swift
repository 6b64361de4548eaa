// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// The machine on which the figures were measured.
struct Machine: Codable, Hashable, Sendable {
  let processor: String
  let coreCount: Int
  let memoryByteCount: UInt64
  let system: String
  /// The build configuration of this program.
  let build: String

  init() {
    let lines = (try? String(contentsOfFile: "/proc/cpuinfo", encoding: .utf8))?.split(separator: "\n") ?? []
    let model = lines.first { $0.hasPrefix("model name") }?.split(separator: ":").last
    self.processor = model.map { String($0.drop { $0 == " " }) } ?? "unknown"
    let info = ProcessInfo.processInfo
    self.coreCount = info.activeProcessorCount
    self.memoryByteCount = info.physicalMemory
    self.system = info.operatingSystemVersionString
    self.build = Self.hasAssertions ? "with assertions" : "for release"
  }

  private static var hasAssertions: Bool {
    var has = false
    // Evaluated only in builds that check assertions.
    assert(
      {
        has = true
        return true
      }())
    return has
  }
}
