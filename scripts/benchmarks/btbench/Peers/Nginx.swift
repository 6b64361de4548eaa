// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc
internal import Node

/// Starts nginx with all of its files in one directory.
enum Nginx {
  /// Returns when nginx listens.
  ///
  /// - Parameters:
  ///   - workerCount: with more than one, the caller must send SIGTERM and wait; SIGKILL leaves the workers running.
  ///   - http: the directives of the block `http`.
  static func start(in directory: String, workerCount: Int, http: String) async throws -> NodeChildProcess {
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map { "\($0)_temp_path \(directory)/\($0);" }
    let (file, pidFile, log) = ("\(directory)/nginx.conf", "\(directory)/nginx.pid", "\(directory)/error.log")
    try """
    \(workerCount == 1 ? "master_process off;" : "worker_processes \(workerCount);")
    daemon off;
    pid \(pidFile);
    error_log \(log);
    \(getuid() == 0 ? "user root;" : "")
    events { worker_connections 1000; }
    http {
      access_log off;
      \(temporary.joined(separator: "\n"))
      \(http)
    }
    """.write(toFile: file, atomically: true, encoding: .utf8)
    let process = try ExternalProgram.start("nginx", ["-c", file, "-p", directory, "-e", log], log: log)
    // nginx writes this file after it has opened its ports.
    while !FileManager.default.fileExists(atPath: pidFile) {
      guard process.pollEnd() == nil else { throw BenchFailure("nginx did not start\(ExternalProgram.tail(of: log))") }
      try await Task.sleep(for: .milliseconds(10))
    }
    return process
  }
}
