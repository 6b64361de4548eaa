// SPDX-License-Identifier: Apache-2.0

/// Searches for an order of one key's operations that the model allows.
///
/// The algorithm is from Wing and Gong, "Testing and verifying concurrent objects" (1993), with the cache of Lowe,
/// "Testing for linearizability" (2017). Invocations and returns form a linked list in the order of time. An operation
/// can be next if its invocation precedes the first return in the list; placing the operation removes both events. If
/// the search reaches the first return, that operation can wait no longer, so the search takes back its last
/// placement. Each pair (set of placed operations, state) is explored only once.
///
/// Operations of unknown outcome never return and may stay unplaced, so they are not in the list. The search tries
/// them last, and only while they can matter: see `advance`.
struct Search {
  struct Interval {
    var invoked: UInt64
    /// Nil for an unknown outcome.
    var returned: UInt64?
    /// For an operation of unknown outcome: the previous such operation with the same input, if any.
    var twin: Int?
  }

  struct Move {
    var operation: Int
    /// The state after the operation.
    var state: Int
  }

  /// A position of the search: the operations placed so far, and the candidates for the next step, none of which the
  /// model allowed.
  struct Place {
    var path: [Move] = []
    var candidates: [Int] = []
  }

  enum Outcome {
    case placedAll
    case stuck(Place)
    case outOfSteps(Place)
  }

  private struct Frame {
    var operation: Int
    /// The event to continue from if this placement is taken back.
    var event: Int
    var stateBefore: Int
    var shadowsBefore: [Int]
  }

  private struct Score: Comparable {
    var rank: Int
    var completed: Int
    var unknown: Int

    static func < (left: Self, right: Self) -> Bool {
      (left.rank, left.completed, right.unknown) < (right.rank, right.completed, left.unknown)
    }
  }

  private let intervals: [Interval]
  private let completedCount: Int
  private let stepsMax: Int
  private(set) var stepsTaken = 0

  // Events 2i and 2i + 1 are the invocation and the return of operation i. The last index is the list's head and end.
  private var next: [Int]
  private var previous: [Int]
  private let head: Int
  /// The position of each event in the order of time.
  private var rank: [Int]

  private var placedCompleted: Bits
  private var placedUnknown: Bits
  private var placedCount = 0  // Completed operations only.
  private var frames: [Frame] = []
  private var state = 0
  /// For each placed operation of unknown outcome that no later operation has needed yet: the state without it.
  private var shadows: [Int] = []
  /// All explored configurations, each with the sets of unknown outcomes that were placed in it.
  private var seen: [Configuration: [[UInt64]]] = [:]

  private var furthest = Place()
  private var furthestScore = Score(rank: -1, completed: 0, unknown: 0)
  /// Number of leading frames that equal those in `furthest`.
  private var sameDepth = 0

  /// Completed operations must come first; both groups must be in the order of invocation.
  init(_ intervals: [Interval], stepsMax: Int) {
    self.intervals = intervals
    self.completedCount = intervals.count { $0.returned != nil }
    self.stepsMax = stepsMax
    let count = self.completedCount
    assert(intervals[count...].allSatisfy { $0.returned == nil })
    self.placedCompleted = Bits(count: count)
    self.placedUnknown = Bits(count: intervals.count - count)
    self.head = 2 * count
    self.next = Array(repeating: 0, count: 2 * count + 1)
    self.previous = self.next

    func time(_ event: Int) -> UInt64 {
      let interval = intervals[event / 2]
      return event % 2 == 0 ? interval.invoked : interval.returned ?? .max
    }
    // At equal ticks invocations sort before returns, so that such operations overlap.
    let events = (0..<2 * count).sorted { (time($0), $0 % 2, $0) < (time($1), $1 % 2, $1) }
    self.rank = self.next
    var last = self.head
    for (rank, event) in events.enumerated() {
      self.rank[event] = rank
      self.next[last] = event
      self.previous[event] = last
      last = event
    }
    self.next[last] = self.head
    self.previous[self.head] = last
  }

  /// Runs the search to its end.
  ///
  /// States are numbers that the caller assigns: 0 is the initial state, and equal states have equal numbers. `step`
  /// returns the state after an operation, or nil if the operation is impossible in that state. `isSpent` says whether
  /// an operation of unknown outcome can change nothing in a state and all later ones.
  mutating func run(
    step: (_ state: Int, _ operation: Int) -> Int?, isSpent: (_ state: Int, _ operation: Int) -> Bool
  ) -> Outcome {
    var event = self.next[self.head]
    var unknown = 0  // The first operation of unknown outcome that was not tried here.
    while self.next[self.head] != self.head {
      guard self.stepsTaken < self.stepsMax else { return .outOfSteps(self.furthest) }
      if event % 2 == 0 {
        let isPlaced = self.place(event / 2, resumingAt: event, step, isSpent)
        event = isPlaced ? self.next[self.head] : self.next[event]
        unknown = 0
        continue
      }
      // This is the first return, so all candidates with a known outcome were tried. Try those of unknown outcome.
      if self.placeUnknown(from: unknown, before: event, step, isSpent) {
        event = self.next[self.head]
        unknown = 0
        continue
      }
      self.noteFurthest(before: event)
      guard let frame = self.takeBack() else { return .stuck(self.furthest) }
      if frame.operation < self.completedCount {
        event = self.next[frame.event]
        unknown = 0
      } else {
        event = frame.event
        unknown = frame.operation - self.completedCount + 1
      }
    }
    return .placedAll
  }

  /// Places the next operation of unknown outcome that was invoked before this return and leads to a new
  /// configuration, if one exists.
  private mutating func placeUnknown(
    from first: Int, before event: Int, _ step: (Int, Int) -> Int?, _ isSpent: (Int, Int) -> Bool
  ) -> Bool {
    let limit = self.intervals[event / 2].returned ?? .max
    var operation = self.completedCount + first
    while operation < self.intervals.count, self.intervals[operation].invoked <= limit {
      let index = operation - self.completedCount
      // Among operations with equal inputs, trying the first is enough: it can be placed wherever a later one can.
      let isFirst = self.intervals[operation].twin.map { self.placedUnknown[$0 - self.completedCount] } ?? true
      if isFirst, !self.placedUnknown[index], self.place(operation, resumingAt: event, step, isSpent) { return true }
      operation += 1
    }
    return false
  }

  /// Places an operation next, unless the model refuses it or it leads to nothing new.
  private mutating func place(
    _ operation: Int, resumingAt event: Int, _ step: (Int, Int) -> Int?, _ isSpent: (Int, Int) -> Bool
  ) -> Bool {
    guard let advanced = self.advance(operation, step) else { return false }
    self.lift(operation)
    // An empty list means that the search is over.
    if self.next[self.head] != self.head {
      let configuration = Configuration(self.placedCompleted, from: self.next[self.head] / 2, state: advanced.state)
      guard self.isNew(configuration, isSpent: { isSpent(advanced.state, $0) }) else {
        self.putBack(operation)
        return false
      }
    }
    self.frames.append(
      Frame(operation: operation, event: event, stateBefore: self.state, shadowsBefore: self.shadows))
    self.state = advanced.state
    self.shadows = advanced.shadows
    return true
  }

  /// Stores a configuration, and returns whether it is worth exploring. It is not if the same configuration was
  /// reached with the same or fewer operations of unknown outcome, not counting spent ones: that earlier one allows
  /// every continuation that this one does.
  private mutating func isNew(_ configuration: Configuration, isSpent: (Int) -> Bool) -> Bool {
    if let met = self.seen[configuration] {
      self.stepsTaken += met.count >> 4  // Scanning a long list costs time as well.
      let firstUnknown = self.completedCount
      let isCovered = met.contains { self.placedUnknown.contains($0) { isSpent(firstUnknown + $0) } }
      if isCovered { return false }
    }
    self.seen[configuration, default: []].append(Array(self.placedUnknown.words[..<self.placedUnknown.end]))
    return true
  }

  /// Returns the state and the shadows after an operation, or nil if the operation is impossible or redundant.
  ///
  /// An operation of unknown outcome is redundant if the later operations lead to the same state without it. Leaving
  /// it out allows the same continuations and keeps it available. So an unread write is dropped when another write
  /// replaces it. Without this rule, n such writes would give 2^n sets to explore.
  private mutating func advance(_ operation: Int, _ step: (Int, Int) -> Int?) -> (state: Int, shadows: [Int])? {
    self.stepsTaken += 1
    guard let state = step(self.state, operation) else { return nil }
    var shadows: [Int] = []
    for shadow in self.shadows {
      self.stepsTaken += 1
      // If this operation is impossible without the unknown one, the unknown one was needed: its shadow ends.
      guard let without = step(shadow, operation) else { continue }
      if without == state { return nil }
      shadows.append(without)
    }
    if operation >= self.completedCount {
      if state == self.state { return nil }
      shadows.append(self.state)
    }
    return (state, shadows)
  }

  private mutating func takeBack() -> Frame? {
    guard let frame = self.frames.popLast() else { return nil }
    self.putBack(frame.operation)
    self.state = frame.stateBefore
    self.shadows = frame.shadowsBefore
    self.sameDepth = min(self.sameDepth, self.frames.count)
    return frame
  }

  /// Removes an operation's events from the list.
  private mutating func lift(_ operation: Int) {
    guard operation < self.completedCount else {
      self.placedUnknown[operation - self.completedCount] = true
      return
    }
    self.placedCompleted[operation] = true
    self.placedCount += 1
    for event in [2 * operation, 2 * operation + 1] {
      self.next[self.previous[event]] = self.next[event]
      self.previous[self.next[event]] = self.previous[event]
    }
  }

  /// Undoes the last `lift`: the removed events still know their neighbours.
  private mutating func putBack(_ operation: Int) {
    guard operation < self.completedCount else {
      self.placedUnknown[operation - self.completedCount] = false
      return
    }
    self.placedCompleted[operation] = false
    self.placedCount -= 1
    for event in [2 * operation + 1, 2 * operation] {
      self.next[self.previous[event]] = event
      self.previous[self.next[event]] = event
    }
  }

  /// Stores the current position if it is the furthest so far: it reaches the latest return, then has the most
  /// completed operations, then the fewest of unknown outcome.
  ///
  /// At the furthest position the model allows none of the candidates; otherwise placing one would get further.
  private mutating func noteFurthest(before event: Int) {
    let unknown = self.frames.count - self.placedCount
    let score = Score(rank: self.rank[event], completed: self.placedCount, unknown: unknown)
    guard self.furthestScore < score else { return }
    self.furthestScore = score
    // Usually most of the path is unchanged since the last call.
    self.furthest.path.removeSubrange(self.sameDepth...)
    for depth in self.sameDepth..<self.frames.count {
      let after = depth + 1 < self.frames.count ? self.frames[depth + 1].stateBefore : self.state
      self.furthest.path.append(Move(operation: self.frames[depth].operation, state: after))
    }
    self.sameDepth = self.frames.count
    self.furthest.candidates = [event / 2]
    var call = self.next[self.head]
    while call != event {
      if call / 2 != event / 2 { self.furthest.candidates.append(call / 2) }
      call = self.next[call]
    }
  }
}
