// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Logging
internal import ServiceLifecycle
internal import Support
internal import Trust

/// Restarts the node when its directory has a renewed credential. Logs a reminder once a day when a certificate expires
/// soon.
///
/// Everything that a process signs names its certificates, and other processes compare these with the certificates of
/// the connection. So they must change everywhere at once, which needs a restart.
struct CertificateWatch: ServiceLifecycle.Service {
  let credential: VerifiedCredential
  let directory: NodeDirectory
  let end: StopOrRestartRequest
  let logger: Logger

  private static let interval = Duration.seconds(10)
  private static let reminderInterval: TimeInterval = 86_400
  /// How long before the expiry the reminders begin, in seconds.
  private static let reminderLeadTime: TimeInterval = 90 * 86_400

  func run() async throws {
    await cancelWhenGracefulShutdown {
      var reminded = Date.distantPast
      await Worker("watching the certificate", every: Self.interval, startsAtOnce: true).run { round in
        let now = WallClock.date()
        if let renewed = Self.renewedCredential(self.credential, in: self.directory, at: now) {
          self.logger.notice(
            "the node has new certificates; restarting with them",
            metadata: ["process": "\(renewed.path)", "until": "\(renewed.notAfter.formatted(.iso8601))"])
          round.isLast = true
          return self.end.request(.credentialRenewed)
        }
        if Self.isRenewalDue(self.credential.validity, at: now),
          now.timeIntervalSince(reminded) >= Self.reminderInterval
        {
          reminded = now
          self.remind(at: now)
        }
      }
    }
    // Do not return before the shutdown: the node stops when one of its services ends.
    try? await gracefulShutdown()
  }

  /// The credential in a node's directory, if it is valid and differs from `present`.
  static func renewedCredential(_ present: VerifiedCredential, in directory: NodeDirectory, at now: Date)
    -> VerifiedCredential?
  {
    guard let credential = try? directory.identity(at: now).credential, credential.chain != present.chain else {
      return nil
    }
    return credential
  }

  /// Whether a certificate expires soon: within three months, or after two thirds of a shorter lifetime.
  static func isRenewalDue(_ validity: Validity, at now: Date) -> Bool {
    now >= max(validity.notAfter - Self.reminderLeadTime, validity.renewAt)
  }

  private func remind(at now: Date) {
    let days = Int((self.credential.notAfter.timeIntervalSince(now) / 86_400).rounded(.down))
    self.logger.warning(
      "this node's certificate expires soon; renew it with 'btnode renew', without stopping the node",
      metadata: ["process": "\(self.credential.path)", "days": "\(days)"])
  }
}

extension Node {
  /// Restarts the node if its directory has a renewed credential. Call this repeatedly while no services run, because
  /// the node waits for other processes: perhaps they refuse its present credential.
  func restartIfCredentialWasRenewed(_ context: NodeContext) {
    let present = context.identity.credential
    if CertificateWatch.renewedCredential(present, in: self.directory, at: WallClock.date()) != nil {
      context.end.request(.credentialRenewed)
    }
  }
}
