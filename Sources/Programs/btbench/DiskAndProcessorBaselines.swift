// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// Measures the machine's disk and processor without Blocktree.
struct DiskAndProcessorBaselines: Sendable {
  let scale: Scale
  /// Created when needed, and removed after each use.
  let directory: String

  private var log: String { "\(self.directory).log" }

  // MARK: The disk

  /// Runs fio with one writer that writes pieces of 4 KiB and syncs each: to a growing file, and to one whose blocks
  /// are allocated. Then writes a large file with one sync at the end.
  func measureDisk(_ figures: inout Figures) async throws {
    let small = ["--rw=write", "--bs=4k", "--fdatasync=1"]
    figures.add(
      "disk.append-sync",
      try await self.fio(
        small + ["--filesize=512m", "--io_size=\(self.scale.syncedByteCount)", "--overwrite=0", "--fallocate=none"]
      ).operationsPerSecond, "syncs/s")
    let size = "--filesize=\(self.scale.syncedByteCount)"
    try await self.withDirectory {
      _ = try await self.runFioJob(["--rw=write", "--bs=1m", size, "--end_fsync=1"])
      figures.add(
        "disk.overwrite-sync", try await self.runFioJob(small + [size, "--overwrite=1"]).operationsPerSecond, "syncs/s")
    }
    figures.add(
      "disk.sequential",
      try await self.fio(["--rw=write", "--bs=1m", "--filesize=\(self.scale.transferByteCount)", "--end_fsync=1"])
        .bytesPerSecond / 1e6, "MB/s")
  }

  private struct Job: Decodable {
    struct FioWriteResult: Decodable {
      let milliseconds: Double
      let operationCount: Double
      let byteCount: Double

      private enum CodingKeys: String, CodingKey {
        case milliseconds = "runtime"
        case operationCount = "total_ios"
        case byteCount = "io_bytes"
      }
    }

    let write: FioWriteResult

    var operationsPerSecond: Double { 1_000 * self.write.operationCount / max(self.write.milliseconds, 1) }
    var bytesPerSecond: Double { 1_000 * self.write.byteCount / max(self.write.milliseconds, 1) }
  }

  private struct FioOutput: Decodable {
    let jobs: [Job]
  }

  private func fio(_ arguments: [String]) async throws -> Job {
    try await self.withDirectory { try await self.runFioJob(arguments) }
  }

  private func runFioJob(_ arguments: [String]) async throws -> Job {
    let lines = try await ExternalProgram.run(
      "fio",
      ["--name=bench", "--directory=\(self.directory)", "--output-format=json", "--ioengine=psync", "--numjobs=1"]
        + arguments, log: self.log)
    // fio may print notes before the JSON document.
    let document = lines.drop { !$0.hasPrefix("{") }.joined(separator: "\n")
    guard let job = try JSONDecoder().decode(FioOutput.self, from: Data(document.utf8)).jobs.first else {
      throw BenchFailure("fio reported no job")
    }
    return job
  }

  private func withDirectory<Result>(_ body: () async throws -> Result) async throws -> Result {
    try FileManager.default.createDirectory(atPath: self.directory, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: self.directory) }
    return try await body()
  }

  // MARK: The processor

  /// Runs `openssl speed` on one core.
  func measureEncryptionAndHashing(_ figures: inout Figures) async throws {
    for (name, arguments) in [
      ("crypto.aes-256-gcm.4k", ["-bytes", "4096", "-evp", "aes-256-gcm"]),
      ("crypto.aes-256-gcm.16k", ["-bytes", "16384", "-evp", "aes-256-gcm"]),
      ("crypto.sha-256.4k", ["-bytes", "4096", "-evp", "sha256"]),
    ] {
      let lines = try await ExternalProgram.run(
        "openssl", ["speed", "-mr", "-seconds", "1"] + arguments, log: self.log)
      // The format is +F:<number>:<algorithm>:<bytes per second>.
      let result = lines.last { $0.hasPrefix("+F:") }?.split(separator: ":").last.flatMap { Double($0) }
      guard let result else { throw BenchFailure("openssl reported no speed") }
      figures.add(name, result / 1e6, "MB/s")
    }
  }
}
