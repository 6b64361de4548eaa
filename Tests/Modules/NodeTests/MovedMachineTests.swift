// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import TestSupport
import Testing

@Suite(
  "A machine that gets another address", .timeLimit(.minutes(15)), .timed,
  .needs("network-namespaces"))
struct MovedMachineTests {
  @Test("A running process publishes the new address, its profile works, and doctor names a chosen address")
  func moved() async throws {
    let scratch = try Scratch()
    let script = """
      cd "$1"; export HOME=$1 PATH=${2%/*}:$PATH:/usr/sbin BLOCKTREE_PROFILE=$1/detected/profile
      trap 'kill $(jobs -p); wait' EXIT
      ip link set lo up; ip link add eth0 type veth peer name router; ip link set eth0 up; ip link set router up
      ip address add 10.77.0.2/24 dev eth0; ip route add default via 10.77.0.1
      btnode setup --new --no-start --dir detected --root-key-to detected.pem
      btnode setup --new --no-start --dir chosen --listen 0.0.0.0:7778 --advertise 10.77.0.2:7778 --root-key-to chosen.pem
      for name in detected chosen; do
        btnode run --dir $name > $name.out &
        until grep -qs ready $name.out; do kill -0 $!; sleep 0.1; done
      done
      ip -4 address flush dev eth0; ip address add 10.78.0.5/24 dev eth0
      until btrpc node list | grep 10.78.0.5:7777; do sleep 0.2; done
      btrpc doctor
      btrpc --profile chosen/profile doctor | grep 'publishes 10.77.0.2:7778'
      """
    let end = try await Program.run(
      "/usr/bin/unshare", ["--net", "bash", "-ec", script, "bash", scratch.path, Program.path(of: "btnode")])
    #expect(end.status == 0, "\(end)")
  }
}
