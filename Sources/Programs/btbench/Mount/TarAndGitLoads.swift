// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// An archive of many small files with their git repository, and measurements of tar and git with it.
struct TarAndGitLoads: Sendable {
  /// The directory for the archive; must not exist.
  let archiveDirectory: String
  let fileCount: Int
  let log: String

  private static let filesPerFolder = 100
  /// The maximum size of a file.
  private static let fileByteCountMax = 4_096

  private var archivePath: String { "\(self.archiveDirectory)/tree.tar" }

  func makeArchive() async throws {
    let tree = "\(self.archiveDirectory)/tree"
    let bytes = Data(PseudorandomData.bytes(Self.fileByteCountMax))
    for index in 0..<self.fileCount {
      let folder = "\(tree)/folder-\(index / Self.filesPerFolder)"
      if index % Self.filesPerFolder == 0 {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
      }
      // Give each file its own content, because git stores equal contents once.
      try (Data("\(index)\n".utf8) + bytes.prefix(1 + index * 1_021 % (Self.fileByteCountMax - 16)))
        .write(to: URL(fileURLWithPath: "\(folder)/\(index)"))
    }
    try await self.runShellReturningSeconds(
      """
      cd '\(tree)'
      # The archive has whole seconds.
      find . -type f -exec touch --date 2020-01-01 {} +
      git init --quiet .
      git add --all
      git -c user.name=bench -c user.email=bench@example.org -c gc.auto=0 commit --quiet --message all
      git gc --quiet
      tar --create --file '\(self.archivePath)' --directory '\(tree)' .
      """)
    try FileManager.default.removeItem(atPath: tree)
  }

  /// Extracts the archive, and returns the duration in seconds.
  func measureExtractionSeconds(to folder: String) async throws -> Double {
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: false)
    // Let root extract like other users: sshfs cannot give files to root.
    return try await self.runShellReturningSeconds(
      "tar --extract --no-same-owner --file '\(self.archivePath)' --directory '\(folder)'")
  }

  /// Runs `git status`, which must find no changes. Returns the duration in seconds.
  func measureGitStatusSeconds(of folder: String) async throws -> Double {
    // Ignore inode numbers and change times: they differ from the archived ones, and git would read all files.
    try await self.runShellReturningSeconds(
      """
      cd '\(folder)'
      changes=$(git -c safe.directory='*' -c core.checkStat=minimal -c core.trustctime=false status --porcelain)
      test -z "$changes"
      """)
  }

  @discardableResult
  private func runShellReturningSeconds(_ lines: String) async throws -> Double {
    // Let the shell measure: this process polls for its end, and notices it up to 50 ms late.
    let script = """
      start=${EPOCHREALTIME/[.,]/}
      \(lines)
      echo $((${EPOCHREALTIME/[.,]/} - start))
      """
    let output = try await ExternalProgram.run("bash", ["-euc", script], log: self.log)
    guard let microseconds = output.last.flatMap({ Double($0) }) else { throw BenchFailure("bash printed no duration") }
    return microseconds / 1e6
  }
}
