// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import GRPCCore
internal import GRPCProtobuf
internal import Logging
internal import Sectors
internal import Support
internal import Transport

/// Describes the errors of background jobs for operators.
enum JobErrorText {
  private static let temporaryCodes: [RPCError.Code] = [.unavailable, .aborted, .deadlineExceeded, .cancelled]

  /// Returns nil if the job must only wait: for a leader, another process, or its turn.
  static func of(_ error: any Error) -> String? {
    switch error {
    case FilesystemError.sector(let cause): self.of(cause)
    case is CancellationError, is TimeoutError, is ConnectionError, SectorError.busy: nil
    case SectorError.internalFault(let text): text
    case let error as any StatusConvertible:
      self.temporaryCodes.contains(error.status.code) ? nil : error.status.message
    default: ReadableErrorText.of(error)
    }
  }
}

extension JobMonitor {
  /// Makes the monitor of a node. Only a job that keeps failing causes a warning.
  convenience init(logger: Logger) {
    self.init(describe: { JobErrorText.of($0) }) { event, job, error in
      let metadata: Logger.Metadata = ["job": "\(job)", "error": "\(error)"]
      switch event {
      case .waits: logger.debug("a background job must wait", metadata: metadata)
      case .failed: logger.info("a background job failed, and will be retried", metadata: metadata)
      case .keepsFailing: logger.warning("a background job keeps failing", metadata: metadata)
      case .recovered: logger.notice("a background job works again", metadata: ["job": "\(job)"])
      }
    }
  }
}
