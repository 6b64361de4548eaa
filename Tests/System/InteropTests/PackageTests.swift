// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing

/// Checks the package that `scripts/package` makes of the tested programs. `make test-package` installs a package.
@Suite("A package", .needsMake, .needs("dpkg-shlibdeps", "git", "groff", "zsh"), .timeLimit(.minutes(15)), .timed)
struct PackageTests {
  @Test("a package has manual pages and completions for every command, and is the same each time")
  func contents() async throws {
    let scratch = try Scratch()
    let shell = Shell(directory: scratch.path, profile: "\(scratch.path)/none")
    try await shell.succeed(
      """
      mkdir built
      for name in btnode btrpc; do
        cp "$(command -v $name)" built
        # Shipped programs have their symbols beside them.
        [ ! -e "$(command -v $name).debug" ] || cp "$(command -v $name).debug" built
        for _ in 1 2; do '\(Installed.path("scripts/split-symbols"))' built/$name; done
      done
      for place in \(usually("first", soak: "first second")); do
        '\(Installed.path("scripts/package"))' --compression none \\
          built '\(Installed.path(".build/checkouts"))' $place
      done
      if \(Soak.isOn); then
        cmp first/*.deb second/*.deb
        cmp first/*.tar second/*.tar
        rm -r second
      fi

      dpkg-deb --raw-extract first/*.deb package
      [[ $(dpkg-deb --field first/*.deb Version) == \(Release.version)* ]]
      dpkg-deb --field first/*.deb Depends | grep --word-regexp libc6
      (cd package && md5sum --quiet --check DEBIAN/md5sums)
      for script in package/DEBIAN/{postinst,prerm,postrm}; do sh -n $script; done
      for name in btnode btrpc; do
        commit=$(git -C '\(Installed.path("scripts"))' rev-parse HEAD)
        [ "$(package/usr/bin/$name --version)" = "$name \(Release.version)+${commit:0:12}" ]
        bash -n package/usr/share/bash-completion/completions/$name
        grep --quiet "#compdef $name" package/usr/share/zsh/vendor-completions/_$name
        grep --quiet "complete -c '$name'" package/usr/share/fish/vendor_completions.d/$name.fish
      done
      [ package/usr/sbin/mount.blocktree -ef package/usr/bin/btrpc ]

      mkdir archive
      tar -xf first/*.tar --directory=archive --strip-components=1
      diff --recursive --no-dereference archive package/usr > differences || true
      # Debian has the license in another place, and wants to know the latest changes.
      [ $(wc --lines < differences) = 3 ]

      # A private function has a name only in the file with the symbols. The C runtime adds this one to each program.
      address=$(nm built/btnode.debug | sed -n 's/ t frame_dummy$//p')
      [[ $(addr2line --functions --exe archive/bin/btnode $address) != *frame_dummy* ]]
      tar -xf first/symbols/*.tar --directory=archive/bin --strip-components=1
      [[ $(addr2line --functions --exe archive/bin/btnode.debug $address) == *frame_dummy* ]]
      readelf --string-dump=.gnu_debuglink archive/bin/btnode | grep btnode.debug
      """)
    try await shell.succeed(Self.zshCompletion)
    for program in ["btnode", "btrpc"] {
      let help = try await Program.succeed(program, ["--experimental-dump-help"]).json(Help.self)
      for (name, options) in help.command.all() {
        let page = try await shell.succeed(
          """
          zcat package/usr/share/man/man1/\(name).1.gz | groff -man -Tutf8 -ww -P-cbou 2> warnings
          diff /dev/null warnings
          """)
        for option in options { #expect(page.contains(option), "\(name) \(option)") }
        #expect(page.contains("SYNOPSIS"), "\(name)")
      }
    }
  }

  /// Presses Tab within a path, and goes on typing. The program that zsh calls offers one directory.
  private static let zshCompletion = #"""
    mkdir programs
    cat > programs/btrpc << 'END'
    #!/bin/sh
    case "$1" in
      ---completion) printf '%s\n' /shared/ ' ' ;;
      *) echo "called: $*" ;;
    esac
    END
    chmod +x programs/btrpc
    cat > press-tab << 'END'
    zmodload zsh/zpty
    zpty shell "PATH=$PWD/programs:$PATH TERM=dumb zsh -f -i"
    zpty -w shell "fpath=($PWD/package/usr/share/zsh/vendor-completions \$fpath)"
    zpty -w shell "autoload -U compinit; compinit -D -u; PS1=rea''dy"
    zpty -r shell output '*ready*'
    zpty -w shell $'btrpc cat /sh\tfile'
    zpty -r shell output $'*called: *\n*'
    print -r -- "$output"
    [[ $output == *$'called: cat /shared/file\r\n'* ]]
    END
    timeout 300 zsh -f press-tab
    """#

  /// The description that a program gives of itself.
  private struct Help: Decodable {
    struct Command: Decodable {
      struct Argument: Decodable {
        struct Name: Decodable {
          let kind: String
          let name: String
        }
        let names: [Name]?
        let shouldDisplay: Bool
      }
      let commandName: String
      let shouldDisplay: Bool
      let arguments: [Argument]?
      let subcommands: [Command]?

      /// The names of the manual pages for this command and all commands below it, with their long options.
      func all(below path: String? = nil) -> [(name: String, options: [String])] {
        guard self.shouldDisplay, self.commandName != "help" else { return [] }
        let name = (path.map { "\($0)-" } ?? "") + self.commandName
        let names = (self.arguments ?? []).filter(\.shouldDisplay).flatMap { $0.names ?? [] }
        let own = (name, names.filter { $0.kind == "long" }.map { "--\($0.name)" })
        return [own] + (self.subcommands ?? []).flatMap { $0.all(below: name) }
      }
    }
    let command: Command
  }
}
