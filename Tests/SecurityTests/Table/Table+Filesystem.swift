// SPDX-License-Identifier: Apache-2.0

extension Table {
  // swift-format-ignore
  static let filesystem: [CallRows] = [
    CallRows("blocktree.v1.FilesystemService/Stat", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("a file in an open directory",                 yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Files.stat("/shop/diary"),
          why: "Whoever may list a directory may see what its files are, if not what is in them."),
      Row("a file in a closed directory",                yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Files.stat("/safe/letter"),
          why: "Whoever has the key of a directory on the way may look at all that is in it."),
      Row("one's own, after chmod 0000, in a closed one", yes, yes, yes, yes, yes, yes, yes, yes,  yes, no,
          try: Files.statOwn, why: "The owner sets the mode, whatever it is, and must find the file for that."),
      Row("a file that another person has open",         no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.statOpenFile, why: "An open file is for nobody but who has opened it."),
    ]),
    CallRows("blocktree.v1.FilesystemService/List", [
      Row("a closed directory",                          yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Files.list("/safe"), why: "It takes permission to read it, or its key."),
    ]),
    CallRows("blocktree.v1.FilesystemService/MakeDirectory", [
      Row("in a directory of another person",            no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.makeDirectory, why: "Names are for who may write the directory; a key reads, and a mark serves."),
    ]),
    CallRows("blocktree.v1.FilesystemService/MakeSymbolicLink", [
      Row("in a directory of another person",            no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.makeLink, why: "As for a directory."),
    ]),
    CallRows("blocktree.v1.FilesystemService/ReadSymbolicLink", [
      Row("in a closed directory",                       yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Files.readLink("/safe/link"), why: "Where a link leads tells what there is."),
    ]),
    CallRows("blocktree.v1.FilesystemService/MakeLink", [
      Row("to a file of another person, in /drop",       no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.makeOtherName, why: "Another name keeps a file from being removed: that is for who may write it."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Read", [
      Row("a file for everybody",                        yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Files.read("/shop/list"), why: "Its mode lets others read, and so do the directories above it."),
      Row("a file for members of the domain",            yes, yes, yes, yes,  yes, no,  yes, no,   yes, no,
          try: Files.read("/shop/notes"),
          why: "People are members of the groups above them; a process is of none, whatever it serves."),
      Row("a file for its owner alone",                  yes, yes, no,  no,   yes, no,  yes, no,   no,  no,
          try: Files.read("/shop/diary"), why: "Else only those read it who have the key of a directory above."),
      Row("a file for everybody, in a closed directory", yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Files.read("/safe/letter"),
          why: "What a file lets others do counts for those whom the directories above let pass."),
      Row("a file that another person has open",         no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.readOpenFile, why: "As for Stat."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Write", [
      Row("over a file of another person",               no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.write, why: "Nobody else may write it, whoever has its key."),
      Row("over one that all may write, in a closed one", no, yes, no,  yes,  no,  no,  no,  no,   no,  no,
          try: Files.writeShared,
          why: "Of those who cannot pass the directory, a key reads. /kim may pass it, and so write as all may."),
      Row("a new file in a closed directory",            no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.writeInClosed, why: "To read a directory is not to write it."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Truncate", [
      Row("a file of another person",                    no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.truncate, why: "As for Write."),
      Row("one that all may write, in a closed one",     no,  yes, no,  yes,  no,  no,  no,  no,   no,  no,
          try: Files.truncateShared, why: "As for Write."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Rename", [
      Row("a file of another person, to /drop",          no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.rename, why: "It takes permission to write both directories."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Remove", [
      Row("a file of another person",                    no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.remove, why: "It takes permission to write the directory."),
    ]),
    CallRows("blocktree.v1.FilesystemService/OpenFile", [
      Row("to read, in a closed directory",              yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Files.open("/safe/letter"), why: "As for Read."),
      Row("to read, for everybody",                      yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Files.open("/shop/list"), why: "It belongs to who has opened it: somebody with a name."),
      Row("to write, of another person",                 no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.open("/shop/list", writes: true), why: "As for Write."),
      Row("a new one, in another's directory",           no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.openNew, why: "Names are for who may write the directory."),
    ]),
    CallRows("blocktree.v1.FilesystemService/KeepFiles", [
      Row("that another person has open",                no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.keepFile, why: "Whoever keeps a file open keeps its locks."),
    ]),
    CallRows("blocktree.v1.FilesystemService/LockFile", [
      Row("that another person has open",                no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.lockFile, why: "A lock is of who has opened the file."),
    ]),
    CallRows("blocktree.v1.FilesystemService/FindFileLock", [
      Row("of a file that another person has open",      no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.findLock, why: "As for LockFile."),
    ]),
    CallRows("blocktree.v1.FilesystemService/CloseFiles", [
      Row("that another person has open",                no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.closeFile, why: "That would free the locks of others."),
    ]),
    CallRows("blocktree.v1.FilesystemService/SetAttributes", [
      Row("the mode of a file of another person",        yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.setMode, why: "Its owner says who may do what with it, and whoever owns the domain."),
      Row("the mode of one's own, after chmod 0000",     yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Files.setOwnMode, why: "Nobody else could undo it, in a closed directory, too."),
      Row("the times of a file that all may read",       yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.setTimes, why: "They say when it was written: they are for callers who may write it."),
      Row("the times of a file that all may write",      yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Files.setSharedTimes, why: "As for Write, but anonymous callers change nothing."),
      Row("the times of one like that, in a closed one", yes, yes, no,  yes,  no,  no,  no,  no,   no,  no,
          try: Files.setTimesInClosed, why: "As for Write, and the owner of the domain sets all attributes."),
      Row("of a file that another person has open",      no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.setModeOfOpenFile, why: "As for Stat."),
      Row("the owner of a file",                         yes, no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.setOwner, why: "Only the domain's owner can give a file to another person."),
    ]),
    CallRows("blocktree.v1.FilesystemService/ReadExtendedAttributes", [
      Row("of a file for its owner alone",               yes, yes, no,  no,   yes, no,  yes, no,   no,  no,
          try: Files.readAttributes("/shop/diary"), why: "As for Read."),
      Row("of a file that another person has open",      no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.readAttributesOfOpenFile, why: "As for Stat."),
    ]),
    CallRows("blocktree.v1.FilesystemService/ChangeExtendedAttribute", [
      Row("of a file of another person",                 no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.changeAttribute, why: "As for Write."),
      Row("of one that all may write, in a closed one",  no,  yes, no,  yes,  no,  no,  no,  no,   no,  no,
          try: Files.changeSharedAttribute, why: "As for Write."),
      Row("of a file that another person has open",      no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.changeAttributeOfOpenFile, why: "As for Stat."),
    ]),
    CallRows("blocktree.v1.FilesystemService/StatFilesystem", [
      Row("of the root directory",                       yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Files.room("/"), why: "As open as the root directory is: see the test that closes it."),
      Row("of a closed directory",                       yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Files.room("/safe/inner"), why: "As for Stat: an answer tells that there is something."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Watch", [
      Row("a closed directory",                          yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Files.watch("/safe"), why: "Changes tell the names in the directory, as List does."),
      Row("a file in an open directory",                 yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Files.watch("/shop/diary"),
          why: "Stat tells the same callers when the file has changed. Watches take memory, so callers need a name."),
    ]),
    CallRows("blocktree.v1.FilesystemService/OpenSession", [
      Row("of one's own",                                yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Files.openSession, why: "It makes changes safe to repeat, which anonymous callers do not make."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Session", [
      Row("without an operation",                        yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Files.session,
          why: "Each operation on it is judged as the call that it stands for, and tried with that."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Grant", [
      Row("permission for another person's file",        yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.grant, why: "As for the mode."),
      Row("the key of a directory",                      yes, no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.grantKey, why: "In a directory may lie what others own: who gives its key away gives theirs."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Revoke", [
      Row("a person's key of a directory",               yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.revoke, why: "The owner may always take back."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Rekey", [
      Row("a file of another person",                    yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.rekey, why: "It has all below sealed anew, which is work."),
    ]),
    CallRows("blocktree.v1.FilesystemService/CutOff", [
      Row("a directory of another person",               yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.cutOff, why: "Nobody above can read it any more."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Drain", [
      Row("a directory of another person",               yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.drain("/shop"), ends: ["DRAIN_REFUSED"],
          why: "It takes a directory from its processes. (This one has none of its own.)"),
    ]),
    CallRows("blocktree.v1.FilesystemService/ListTasks", [
      Row("for a directory of another person",           yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.tasks("/shop"), why: "Tasks name paths below it."),
    ]),
    CallRows("blocktree.v1.FilesystemService/AddCredential", [
      Row("of a new user, in another's directory",       no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.addPerson,
          why: "An authority says who somebody is; whoever may write the directory, that it is so now."),
      Row("of a removed user",                           no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Files.addRemoved, or: ["BAD_SIGNATURE"],
          why: "Its file is known to many, and what was taken away would be back."),
    ]),
  ]
}
