// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Support
internal import Telemetry
internal import Transport

/// Counts calls by method and result, and measures how long they take. Only methods that the node serves are counted,
/// so the set of labels is fixed, and contains nothing that a caller sends.
///
/// An operation of a session stream is counted as the call that does the same.
struct CallMetrics: CallObserver {
  static let calls = "blocktree_calls_total"
  static let seconds = "blocktree_call_seconds"
  static let current = "blocktree_calls_in_progress"

  static let descriptions: [String: MetricsRegistry.HelpAndBuckets] = [
    calls: .init("Calls that have ended, by method and gRPC status."),
    seconds: .init("How long calls took, from their beginning to the last byte of the answer."),
    current: .init("Calls that have begun and not ended. Streams and sessions count for as long as they are open."),
  ]

  private let instruments: Instruments

  init(_ registry: MetricsRegistry) { self.instruments = Instruments(registry) }

  func callBegan() { self.instruments.current.increment() }

  func callEnded(_ method: MethodDescriptor, _ code: Status.Code, since start: ContinuousClock.Instant) {
    self.instruments.current.decrement()
    self.instruments.count(method, status: RPCError.Code(code).map(Self.name) ?? "OK", since: start)
  }

  /// The instruments of each method, created when a call of it first ends with a status. Looking them up in the
  /// registry for each call would take longer than counting.
  private final class Instruments: Sendable {
    private struct MethodInstruments {
      let seconds: HistogramSeries
      var calls: [String: CountingSeries] = [:]
    }

    let current: GaugeSeries
    private let registry: MetricsRegistry
    private let methods = Mutex<[MethodDescriptor: MethodInstruments]>([:])

    init(_ registry: MetricsRegistry) {
      self.registry = registry
      self.current = registry.gauge(CallMetrics.current)
    }

    func count(_ method: MethodDescriptor, status: String, since start: ContinuousClock.Instant) {
      let (timer, calls) = self.timerAndCounter(method, status: status)
      calls.increment()
      timer.recordNanoseconds((ContinuousClock.now - start).wholeNanoseconds)
    }

    private func timerAndCounter(_ method: MethodDescriptor, status: String) -> (
      seconds: HistogramSeries, calls: CountingSeries
    ) {
      self.methods.withLock { methods in
        if let known = methods[method], let calls = known.calls[status] { return (known.seconds, calls) }
        let name = method.fullyQualifiedMethod
        let calls = self.registry.counter(CallMetrics.calls, labels: [("method", name), ("status", status)])
        let seconds =
          methods[method]?.seconds
          ?? self.registry.histogram(CallMetrics.seconds, labels: [("method", name)])
        methods[method, default: MethodInstruments(seconds: seconds)].calls[status] = calls
        return (seconds, calls)
      }
    }
  }
}

extension CallMetrics {
  /// Counts an operation of a session.
  func countOperation(_ method: MethodDescriptor, _ failure: OperationFailure?, since start: ContinuousClock.Instant) {
    self.instruments.count(method, status: failure.map { Self.name($0.code) } ?? "OK", since: start)
  }

  /// The name in the gRPC specification.
  static func name(_ code: RPCError.Code) -> String {
    switch code {
    case .cancelled: "CANCELLED"
    case .invalidArgument: "INVALID_ARGUMENT"
    case .deadlineExceeded: "DEADLINE_EXCEEDED"
    case .notFound: "NOT_FOUND"
    case .alreadyExists: "ALREADY_EXISTS"
    case .permissionDenied: "PERMISSION_DENIED"
    case .resourceExhausted: "RESOURCE_EXHAUSTED"
    case .failedPrecondition: "FAILED_PRECONDITION"
    case .aborted: "ABORTED"
    case .outOfRange: "OUT_OF_RANGE"
    case .unimplemented: "UNIMPLEMENTED"
    case .internalError: "INTERNAL"
    case .unavailable: "UNAVAILABLE"
    case .dataLoss: "DATA_LOSS"
    case .unauthenticated: "UNAUTHENTICATED"
    default: "UNKNOWN"
    }
  }
}
