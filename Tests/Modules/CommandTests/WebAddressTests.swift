// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite("The address of the web server", .timeLimit(.minutes(15)), .timed, .needs("network-namespaces"))
struct WebAddressTests {
  @Test("The server publishes what a node would, and listens on IPv6 only without IPv4")
  func addresses() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let script = """
      cd "$1"; export HOME=$1 PATH=${2%/*}:$PATH:/usr/sbin
      serves() {
        rm -f out; btrpc --json web --listen :8443 --logins logins > out &
        until grep -qs webDAV out; do kill -0 $!; sleep 0.05; done
        kill $!; wait $!
        cat out; grep -qF "\\"$1:8443\\"" out; grep -qiF "\\"https://$2:8443/\\"" out
      }
      ip link set lo up
      for name in docker0 eth0; do
        ip link add $name type veth peer name $name-peer; ip link set $name up; ip link set $name-peer up
      done
      ip address add 172.17.0.1/16 dev docker0; ip address add 10.77.0.2/24 dev eth0
      ip address add fd00::2/64 dev eth0 nodad
      ip route add default via 10.77.0.1; ip route add default via fd00::1
      serves 0.0.0.0 10.77.0.2
      ip -4 address flush dev eth0; ip -4 address flush dev docker0
      serves '[::]' '[fd00::2]'
      """
    let end = try await Program.run(
      "/usr/bin/unshare", ["--net", "bash", "-ec", script, "bash", scratch.path, Program.path(of: "btrpc")])
    #expect(end.status == 0, "\(end)")
  }
}
