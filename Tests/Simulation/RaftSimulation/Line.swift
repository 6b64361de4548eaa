// SPDX-License-Identifier: Apache-2.0

import Raft

/// The line between a member's site and the rest of the network. Times are in virtual nanoseconds.
package struct Line: Sendable {
  /// In each direction.
  package var delay: UInt64
  package var bytesPerSecond: UInt64
  /// How much data the router holds, as the time that it takes to send.
  package var queue: UInt64

  package init(delayMilliseconds: UInt64, megabits: UInt64, queueMilliseconds: UInt64) {
    self.delay = delayMilliseconds * 1_000_000
    self.bytesPerSecond = megabits * 125_000
    self.queue = queueMilliseconds * 1_000_000
  }
}

/// The sending side of a line. Like TCP connections, its streams keep their order, take turns, and fill the queue.
struct Uplink {
  struct Stream: Hashable {
    var receiver: Int
    var isUrgent: Bool
  }

  /// A part of a message, and what happens when it arrives.
  struct Segment {
    var byteCount: UInt64
    var arrive: World.Action
  }

  static let segmentByteCount: UInt64 = 16 << 10

  var line: Line
  var isTimerSet = false
  private(set) var sentByteCount: UInt64 = 0
  private var busyUntil: UInt64 = 0
  /// In the order of their turns.
  private var streams: [(stream: Stream, segments: ArraySlice<Segment>)] = []

  init(_ line: Line) { self.line = line }

  mutating func add(_ segment: Segment, to stream: Stream) {
    guard let index = self.streams.firstIndex(where: { $0.stream == stream }) else {
      return self.streams.append((stream, [segment]))
    }
    self.streams[index].segments.append(segment)
  }

  /// When the queue has room for the next segment; nil if none waits.
  var nextRoomAt: UInt64? { self.streams.isEmpty ? nil : self.busyUntil - min(self.busyUntil, self.line.queue) }

  /// Moves one stream's turn into the queue, and returns when each of its segments will have crossed the line.
  mutating func sendTurn(at now: UInt64) -> [(receiver: Int, at: UInt64, arrive: World.Action)] {
    var (stream, segments) = self.streams.removeFirst()
    var sent: [(receiver: Int, at: UInt64, arrive: World.Action)] = []
    let end = self.sentByteCount + Self.segmentByteCount
    while self.sentByteCount < end, let segment = segments.popFirst() {
      self.sentByteCount += segment.byteCount
      self.busyUntil = max(self.busyUntil, now) + segment.byteCount * 1_000_000_000 / self.line.bytesPerSecond
      sent.append((stream.receiver, self.busyUntil + self.line.delay, segment.arrive))
    }
    if !segments.isEmpty { self.streams.append((stream, segments)) }
    return sent
  }
}

extension World {
  /// Sends a message over the lines. As in a real driver, the receiver notices each 128 KiB of a long message.
  mutating func sendOverLine(_ message: Message, from sender: Int, to receiver: Int, deliver: @escaping Action) {
    var rest: UInt64 = 150
    if case .append(_, let entries, _) = message.body { rest += entries.reduce(0) { $0 + UInt64($1.byteCount) } }
    let stream = Uplink.Stream(receiver: receiver, isUrgent: message.isUrgent)
    for number in 0..<rest / Uplink.segmentByteCount {
      let segment = Uplink.Segment(byteCount: Uplink.segmentByteCount) { world in
        if number % 8 == 7, world.cuts[sender][receiver] == 0 { world.hearPart(from: sender, at: receiver) }
      }
      self.uplinks[sender].add(segment, to: stream)
    }
    self.uplinks[sender].add(.init(byteCount: rest % Uplink.segmentByteCount, arrive: deliver), to: stream)
    self.fillQueue(of: sender)
  }

  private mutating func fillQueue(of sender: Int) {
    while !self.uplinks[sender].isTimerSet, let roomAt = self.uplinks[sender].nextRoomAt {
      guard roomAt <= self.time else {
        self.uplinks[sender].isTimerSet = true
        return self.schedule(after: roomAt - self.time) { world in
          world.uplinks[sender].isTimerSet = false
          world.fillQueue(of: sender)
        }
      }
      for (receiver, at, arrive) in self.uplinks[sender].sendTurn(at: self.time) {
        self.schedule(after: at + self.uplinks[receiver].line.delay - self.time, arrive)
      }
    }
  }

  private mutating func hearPart(from sender: Int, at receiver: Int) {
    let member = self.nodes[sender].id
    self.inLife(self.nodes[receiver].life, of: receiver) { world in
      world.call(receiver) { $0.receivePart(from: member, at: $1, into: &$2) }
    }
  }

  /// Calls a method of a replica that is not an event.
  mutating func call(_ number: Int, _ body: (inout Replica, Instant, inout [Effect]) -> Void) {
    guard var replica = self.nodes[number].replica else { return }
    var effects: [Effect] = []
    body(&replica, self.nodes[number].clock.local(self.time), &effects)
    self.nodes[number].replica = replica
    self.perform(&effects, number)
    self.flush(number)
  }
}
