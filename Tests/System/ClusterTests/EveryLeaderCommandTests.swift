// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

/// Checks that commands work no matter which process leads. The order of processes in the profile does not depend on
/// the leader.
@Suite(
  "Commands with any member as the leader", .needsMake, .needs("python", "openssl", "fuse"), .timeLimit(.minutes(15)),
  .timed)
struct EveryLeaderCommandTests {
  /// Commands of `btrpc`, and a script that fails unless they work.
  ///
  /// `$leader` leads when the script begins. `$n` is another number for each leader. `$d` is a directory that the first
  /// script creates.
  private struct Case {
    let commands: [String]
    let script: String

    init(_ commands: [String], _ script: String) { (self.commands, self.script) = (commands, script) }
  }

  private static let cases = [
    Case(["mkdir"], #"btrpc mkdir -p $d/sub"#),
    Case(
      ["put"],
      #"""
      printf text | btrpc put - $d/file && head -c 3000000 /dev/urandom >large &&
      cat large | btrpc put - $d/large && btrpc put -r large $d/copy
      """#),
    Case(["cat"], #"test "$(btrpc cat $d/file)" = text && btrpc cat $d/large | cmp - large"#),
    Case(["get"], #"btrpc get -r $d/copy out && cmp out large && rm out"#),
    Case(["ls"], #"btrpc ls -l $d | grep -q file"#),
    Case(["stat"], #"btrpc stat $d/file"#),
    Case(["mv"], #"btrpc mv $d/copy $d/moved"#),
    Case(["cp"], #"btrpc cp $d/moved $d/twin && btrpc cat $d/twin | cmp - large && btrpc rm $d/twin"#),
    Case(["ln"], #"btrpc ln $d/file $d/link && btrpc ln -s file $d/symbolic"#),
    Case(["chmod"], #"btrpc chmod 0640 $d/file"#),
    Case(["chown"], #"btrpc chown /owner $d/file"#),
    Case(["df"], #"btrpc df $d"#),
    Case(["tree"], #"btrpc tree $d"#),
    Case(["search"], #"btrpc search fil $d | grep $d/file"#),
    Case(["du"], #"btrpc du $d"#),
    Case(["diff"], #"btrpc diff large $d/moved"#),
    Case(["check"], #"btrpc check $d"#),
    Case(["lock"], #"btrpc lock $d/file -- true"#),
    Case(
      ["watch"],
      #"""
      btrpc watch $d >changes$n & watch=$!; until test -s changes$n; do sleep 0.1; done;
      printf text | btrpc put - $d/watched$n && until grep -q "created *$d/watched$n" changes$n; do sleep 0.1; done;
      result=$?; kill $watch; exit $result
      """#),
    Case(["rm"], #"btrpc rm $d/moved && btrpc rm -r $d/sub"#),
    Case(
      ["trash keep", "trash list", "trash restore", "trash empty"],
      #"""
      btrpc mkdir $d/kept && btrpc trash keep $d/kept 1d && printf text | btrpc put - $d/kept/file &&
      btrpc rm $d/kept/file && btrpc trash list $d | grep -q kept/file && btrpc trash restore $d/kept/file &&
      test "$(btrpc cat $d/kept/file)" = text && btrpc rm $d/kept/file && btrpc trash empty $d &&
      btrpc trash list $d | grep -q "no removed files"
      """#),
    Case(
      ["versions"],
      #"""
      btrpc trash keep $d/kept 1d && printf one | btrpc put - $d/kept/letter && printf two | btrpc put - $d/kept/letter &&
      id=$(btrpc versions $d/kept/letter | awk 'END { print $NF }') &&
      btrpc versions $d/kept/letter --restore $id && test "$(btrpc cat $d/kept/letter)" = one &&
      btrpc --json versions $d/kept/letter | grep -q keptUntil
      """#),
    Case(
      ["user add", "user list", "profile request", "profile join", "profile show"],
      #"""
      btrpc profile request ann$n >request && btrpc user add $d/ann --request request >package &&
      btrpc profile join ann$n --credential package && btrpc --profile ann$n profile show &&
      btrpc user list $d | grep -q ann
      """#),
    Case(
      ["profile address", "profile dns", "profile renew"],
      #"""
      cp -r "$BLOCKTREE_PROFILE" copied && btrpc --profile copied profile dns domain.invalid &&
      btrpc --profile copied profile address "$(grep -Eo '[0-9.]+:[0-9]+' copied/profile.json | head -n 1)" &&
      btrpc --profile copied profile dns --remove && btrpc --profile copied profile renew && rm -r copied
      """#),
    Case(["grant"], #"btrpc grant $d/file $d/ann --permission r && btrpc grant $d $d/ann --key"#),
    Case(["revoke"], #"btrpc revoke $d $d/ann --wait"#),
    Case(["rekey"], #"btrpc rekey $d --wait"#),
    Case(["user remove"], #"btrpc user remove $d/ann"#),
    Case(
      ["user invite", "setup"],
      #"""
      btrpc user invite $d/guest >code & until test -s code; do sleep 0.1; done;
      btrpc setup --profile guest$n --code "$(head -n 1 code)" && btrpc --profile guest$n profile show && wait $! &&
      btrpc user remove $d/guest && rm -r code guest$n
      """#),
    Case(["tasks"], #"btrpc tasks --wait"#),
    Case(
      ["node add", "node list", "node remove"],
      #"""
      btnode request --dir extra --listen 127.0.0.1:0 >extra.request &&
      btrpc node add /extra$n --services filesystem --request extra.request >extra.join &&
      btrpc node list / | grep -q extra$n && btrpc node remove /extra$n && rm -r extra
      """#),
    Case(
      ["node invite"],
      #"""
      btrpc node invite /joined$n --services filesystem >code & until test -s code; do sleep 0.1; done;
      btnode setup --code "$(head -n 1 code)" --dir joined --listen 127.0.0.1:0 --no-start && wait $! &&
      btrpc node remove /joined$n && rm -r code joined
      """#),
    Case(
      ["web"],
      #"""
      timeout 100 btrpc --json web --no-browser >page & until test -s page; do sleep 0.1; done;
      grep -q url page; result=$?; kill $!; rm page; test $result = 0
      """#),
    Case(
      ["mount", "umount"],
      #"""
      mkdir folder && btrpc mount $d folder && printf text >folder/mounted && test "$(btrpc cat $d/mounted)" = text;
      result=$?; btrpc umount folder && rmdir folder && test $result = 0
      """#),
    Case(["node drain"], #"btrpc node drain $d 2>&1 | grep "no cluster of its own""#),
    Case(["node revoke"], "btrpc node revoke"),
    // The doctor may find a problem with a member that has just led.
    Case(["doctor"], #"{ btrpc doctor || test $? = 1; } | grep -q ."#),
    // On a busy machine, another member may lead by now, or none for a moment.
    Case(["cluster status"], #"until btrpc cluster status | grep -q "leader: */node"; do sleep 0.1; done"#),
    Case(["cluster transfer"], #"until btrpc cluster transfer --to $leader; do sleep 0.1; done"#),
    Case(
      ["share link", "share links", "share unlink"],
      #"link=$(btrpc share link $d/file) && btrpc share links | grep -q $d/file && btrpc share unlink $link"#),
    Case(
      ["quota set", "quota list"],
      #"""
      btrpc mkdir $d/limited && btrpc quota set $d/limited 1M && btrpc quota list | grep -q $d/limited &&
      btrpc df $d/limited | grep -q $d/limited && btrpc quota set $d/limited off
      """#),
    Case(
      ["share add", "share list", "share remove", "share end", "access"],
      #"""
      btrpc user add $d/member --create-profile member$n && btrpc mkdir $d/team && btrpc share add $d/team $d/member &&
      btrpc share list | grep -q $d/member && btrpc access $d/team | grep -q $d/member &&
      btrpc share remove $d/team $d/member && btrpc share end $d/team
      """#),
    // The commands for users again, with devices.
    Case(
      [],
      #"""
      btrpc user add $d/member --device pad --create-profile pad$n && btrpc user add $d/member --device pc \
        --create-profile pc$n && btrpc user remove $d/member --device pad && btrpc user remove $d/member &&
      ! btrpc user list $d | grep member
      """#),
    Case(
      ["login add", "login list", "login renew", "login remove"],
      #"""
      export BLOCKTREE_LOGINS=logins; btrpc user add /surfer$n --create-profile surfer$n &&
      btrpc login add /surfer$n && btrpc login list | grep -q active && btrpc login renew /surfer$n &&
      btrpc login remove /surfer$n
      """#),
    Case(["cluster scrub"], #"btrpc cluster scrub --wait --quiet"#),
    Case(
      ["cluster backup", "cluster verify-backup"],
      #"""
      btrpc cluster backup --quiet backup && btrpc cluster verify-backup backup && rm backup
      """#),
    Case(
      [
        "backup create", "backup list", "backup verify", "backup prune", "backup remove", "backup export",
        "backup schedule", "backup run", "backup get",
      ],
      #"""
      btrpc backup create -q --new-target kept && btrpc backup create -q kept && btrpc backup verify -q kept &&
      test "$(btrpc backup get kept $d/file -)" = text &&
      btrpc backup prune kept --keep-last 1 && id=$(btrpc backup list kept | tail -n 1 | cut -d " " -f 1) &&
      btrpc backup export kept exported && btrpc cluster verify-backup exported && btrpc backup remove kept $id &&
      btrpc backup schedule kept --no-timer && btrpc backup run && btrpc backup list kept | grep -q /node &&
      btrpc backup schedule kept --remove && rm -r kept exported
      """#),
    Case(["cluster recover"], #"btrpc cluster recover | grep -q /node1"#),
    Case(["status"], #"btrpc status"#),
    Case(["find contained"], #"btrpc find contained --scope / --service sector | grep -q /node3"#),
    Case(["find nearest"], #"btrpc find nearest --scope $d --explain"#),
    Case(["routes"], #"btrpc routes"#),
    Case(["links"], #"btrpc links"#),
    Case(
      ["forward"],
      #"""
      btrpc forward /node2 -- sh -c 'openssl s_client -brief -alpn h2 -CAfile "$BLOCKTREE_PROFILE/root.pem" \
        -verify_return_error -verify_hostname "$BLOCKTREE_FORWARD_TLS_NAME" -connect "$BLOCKTREE_FORWARD_ADDRESS"' \
        </dev/null
      """#),
    Case(
      ["sector inode", "sector read", "sector verify"],
      #"""
      btrpc sector inode $d/large && btrpc sector read $d/large --index 0 --output sealed &&
      btrpc sector verify $d/large
      """#),
    Case(
      ["message serve", "message call", "message send", "message watch", "services"],
      #"""
      timeout 100 btrpc message serve --scope / --service shout$n -- tr a-z A-Z 2>served$n & host=$!;
      until grep -qs "hosting at" served$n; do sleep 0.1; done; actor=$(sed -n 's/.*hosting at .* as //p' served$n);
      btrpc message call --scope / --service shout$n hello | grep -q HELLO &&
      btrpc --json services --scope / | grep -qF "${actor#/}" &&
      btrpc message send --scope / --service shout$n hello; result=$?; kill $host;
      btrpc message watch $actor && exit $result
      """#),
    Case(
      ["expose", "connect"],
      #"""
      timeout 100 "\#(Installed.python)" -c "import grpc, concurrent.futures as futures
      server = grpc.server(futures.ThreadPoolExecutor()); server.add_insecure_port('unix:socket$n')
      server.start(); server.wait_for_termination()" & server=$!;
      timeout 100 btrpc expose --scope / --service stock$n unix:socket$n >exposed$n & host=$!;
      until test -s exposed$n || ! kill -0 $host; do sleep 0.1; done;
      timeout 100 btrpc connect --scope / --service stock$n unix:local$n >connected$n & caller=$!;
      until test -s connected$n || ! kill -0 $caller; do sleep 0.1; done;
      "\#(Installed.python)" -c "import grpc
      channel = grpc.insecure_channel('unix:local$n')
      assert channel.unary_unary('/a.B/C').future(b'', timeout=60).details() == 'Method not found!'" &&
      btrpc services --scope / | grep -q stock$n; result=$?; kill $caller $host $server; exit $result
      """#),
    Case(
      ["rpc"],
      #"""
      btrpc rpc blocktree.v1.FilesystemService/Stat "{\"path\": \"$d\"}" &&
      btrpc rpc blocktree.v1.FilesystemService/OpenSession
      """#),
    // The next round needs the first owner again, with the new authority.
    Case(
      ["profile recover"],
      #"""
      btrpc profile recover --root-key "$BLOCKTREE_PROFILE/../root-key.pem" --owner /boss$n boss$n &&
      btrpc --profile boss$n chown /owner / && cp boss$n/authority* "$BLOCKTREE_PROFILE"
      """#),
  ]

  @Test("each command works no matter which member leads")
  func commands() async throws {
    #expect(try await Self.allCommands().sorted() == Self.cases.flatMap(\.commands).sorted())
    let scratch = try Scratch()
    try await DaemonCluster.with(3) { cluster in
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      // The last member is the hardest case, because the profile names it last.
      for (number, leader) in cluster.members.suffix(usually(1, soak: 3)).enumerated() {
        for entry in Self.cases {
          try await cluster.transferLeadership(to: leader)
          let end = try await shell.run(
            entry.script,
            environment: [
              "n": "\(number)", "d": "/round\(number)", "leader": cluster.path(of: leader),
            ])
          #expect(end.status == 0, "\(cluster.path(of: leader)) leads, \(entry.commands): \(end)")
        }
      }
    }
  }

  /// All commands that the program lists, without those that only group others.
  private static func allCommands() async throws -> [String] {
    struct Help: Decodable {
      struct Command: Decodable {
        let commandName: String
        let subcommands: [Command]?

        var ends: [String] {
          let parts = (self.subcommands ?? []).filter { $0.commandName != "help" }
          return parts.isEmpty
            ? [self.commandName] : parts.flatMap { $0.ends.map { "\(self.commandName) \($0)" } }
        }
      }

      let command: Command
    }
    let help = try await Program.run("btrpc", ["--experimental-dump-help"]).json(Help.self)
    return help.command.ends.map { String($0.dropFirst("btrpc ".count)) }
  }
}
