// SPDX-License-Identifier: Apache-2.0

import Glibc
import Signals
import Testing

// Only signals that this process can do without.
@Suite("Signals that a program handles", .serialized, .timeLimit(.minutes(15)))
struct SignalsTests {
  @Test("Each signal is received, whichever thread it interrupts")
  func each() async {
    var signals = Signals.receivedNumbers([SIGUSR1, SIGUSR2]).makeAsyncIterator()
    for round in 0..<2_000 {
      let number = round % 3 == 0 ? SIGUSR2 : SIGUSR1
      kill(getpid(), number)
      #expect(await signals.next() == number)
    }
  }

  @Test("Every listener receives each signal, including those that arrive before it starts to read")
  func early() async {
    let (first, second) = (Signals.receivedNumbers([SIGUSR1]), Signals.receivedNumbers([SIGUSR1, SIGUSR2]))
    kill(getpid(), SIGUSR1)
    var others = second.makeAsyncIterator()
    #expect(await others.next() == SIGUSR1)
    kill(getpid(), SIGUSR2)
    #expect(await others.next() == SIGUSR2)
    var iterator = first.makeAsyncIterator()
    #expect(await iterator.next() == SIGUSR1)
  }
}
