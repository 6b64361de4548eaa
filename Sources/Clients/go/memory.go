// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"encoding/json"
	"errors"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"sort"
	"sync"
	"time"
)

const (
	// rememberedCountMax limits the members, and the silent addresses.
	rememberedCountMax = 64
	// rememberedAddressCountMax limits the published addresses of one member.
	rememberedAddressCountMax = 8
	memberFileByteCountMax    = 1 << 20
	// silence is how long a silent address is tried last.
	silence = 24 * time.Hour
	// silentDialMin is how long a failed attempt to connect must take to mark an address as silent.
	silentDialMin = 900 * time.Millisecond
)

// An endpoint is a process at one of its addresses.
type endpoint struct {
	Path    string `json:"path"`
	Address string `json:"address"`
}

// A memberFile is the content of members.json in a profile. Sources/Clients/README.md describes the format.
type memberFile struct {
	Members []endpoint       `json:"members"`
	Origin  []string         `json:"origin"`
	Silent  map[string]int64 `json:"silent"`
}

// A memory keeps the members and addresses of a profile's own clusters for later programs. They are only hints, so a
// failure to read or save them is not an error. A nil memory notes nothing.
type memory struct {
	file        string
	configured  []endpoint
	directories map[string]bool
	isWritable  bool

	mutex   sync.Mutex
	content memberFile
	// The last address that has answered, by directory. Its process may not publish it.
	reached   map[string]endpoint
	mustCheck bool
}

func newMemory(profile *profile) *memory {
	m := &memory{
		file: filepath.Join(profile.folder, "members.json"), isWritable: isOwnWritableFolder(profile.folder),
		directories: map[string]bool{}, reached: map[string]endpoint{}, mustCheck: true,
	}
	var origin []string
	for _, process := range profile.processes {
		for _, address := range process.Addresses {
			m.configured = append(m.configured, endpoint{process.Path, address})
			m.directories[path.Dir(process.Path)] = true
			if !contains(origin, address) {
				origin = append(origin, address)
			}
		}
	}
	if sort.Strings(origin); len(origin) == 0 {
		origin, m.directories["/"] = []string{profile.dns}, true
	}
	m.content = memberFile{Members: []endpoint{}, Origin: origin, Silent: map[string]int64{}}
	former, checked := m.read()
	// If all addresses in the profile were replaced, it may be meant for a restored copy now.
	for _, address := range former.Origin {
		if contains(origin, address) {
			m.restore(former, checked)
			break
		}
	}
	return m
}

// read returns the content and the time of its last check. Both are empty if the file is missing or damaged.
func (m *memory) read() (content memberFile, checked time.Time) {
	if info, err := os.Stat(m.file); err == nil && info.Mode().IsRegular() && info.Size() <= memberFileByteCountMax {
		text, err := os.ReadFile(m.file)
		if err == nil && json.Unmarshal(text, &content) == nil && len(content.Silent) <= rememberedCountMax {
			return content, info.ModTime()
		}
	}
	return memberFile{}, time.Time{}
}

func (m *memory) restore(former memberFile, checked time.Time) {
	m.keep(former.Members)
	for address, since := range former.Silent {
		if age := time.Since(time.Unix(since, 0)); age >= 0 && age <= silence {
			m.content.Silent[address] = since
		}
	}
	age := time.Since(checked)
	m.mustCheck = age < 0 || age > memberInterval || !reflect.DeepEqual(former.Origin, m.content.Origin)
}

// keep replaces the members, and reports whether they have changed.
func (m *memory) keep(members []endpoint) bool {
	former, usable := m.content.Members, []endpoint{}
	for _, one := range members {
		if len(usable) < rememberedCountMax && isClean(one.Path) && m.directories[path.Dir(one.Path)] &&
			!contains(m.configured, one) && !contains(usable, one) {
			usable = append(usable, one)
		}
	}
	m.content.Members = usable
	return !reflect.DeepEqual(former, usable)
}

// startingProcesses returns the addresses of the profile, and then the remembered ones. Silent ones come last.
func (m *memory) startingProcesses() []Process {
	all := append(append([]endpoint(nil), m.configured...), m.content.Members...)
	sort.SliceStable(all, func(i, j int) bool {
		return m.content.Silent[all[i].Address] == 0 && m.content.Silent[all[j].Address] != 0
	})
	var processes []Process
	indexes := map[string]int{}
	for _, one := range all {
		if _, isListed := indexes[one.Path]; !isListed {
			indexes[one.Path] = len(processes)
			processes = append(processes, Process{Path: one.Path})
		}
		process := &processes[indexes[one.Path]]
		process.Addresses = append(process.Addresses, one.Address)
	}
	return processes
}

// isCheckDue reports whether even a short-lived program must learn the members of a directory.
func (m *memory) isCheckDue(directory string) (isDue bool) {
	m.update(func() bool {
		isDue = m.mustCheck && m.directories[directory]
		return false
	})
	return isDue
}

func (m *memory) noteUnreachable(address string, waited time.Duration) {
	m.update(func() bool {
		isNew := waited >= silentDialMin && m.content.Silent[address] == 0 && len(m.content.Silent) < rememberedCountMax
		if isNew {
			m.content.Silent[address] = time.Now().Unix()
		}
		return isNew
	})
}

// noteReached notes an address at which a process has proved its path.
func (m *memory) noteReached(place endpoint) {
	m.update(func() bool {
		wasSilent := m.content.Silent[place.Address] != 0
		delete(m.content.Silent, place.Address)
		if directory := path.Dir(place.Path); m.directories[directory] {
			m.reached[directory] = place
		}
		isNew := !contains(m.content.Members, place) && m.keep(append([]endpoint{place}, m.content.Members...))
		m.mustCheck = m.mustCheck || isNew
		return wasSilent || isNew
	})
}

// noteMembers replaces the addresses of the listed members. One without addresses keeps the known ones. The list may
// come from a removed node, so an unlisted member stays until isGone says otherwise.
func (m *memory) noteMembers(directory string, members []Process, isGone func(path string) bool) {
	m.update(func() bool {
		if !m.directories[directory] {
			return false
		}
		present, hasNoAddress := []endpoint{m.reached[directory]}, map[string]bool{}
		for _, member := range members {
			hasNoAddress[member.Path] = len(member.Addresses) == 0
			for i, address := range member.Addresses {
				if i < rememberedAddressCountMax && path.Dir(member.Path) == directory {
					present = append(present, endpoint{member.Path, address})
				}
			}
		}
		var kept, unlisted []endpoint
		for _, one := range m.content.Members {
			keepsAddresses, isListed := hasNoAddress[one.Path]
			if len(members) == 0 || keepsAddresses || contains(present, one) || path.Dir(one.Path) != directory {
				kept = append(kept, one)
			} else if !isListed && !isGone(one.Path) {
				unlisted = append(unlisted, one)
			}
		}
		mustSave := m.keep(append(append(kept, present...), unlisted...)) || m.mustCheck
		m.mustCheck = false
		return mustSave
	})
}

// update runs change with the mutex held, and saves the content if it returns true.
func (m *memory) update(change func() bool) {
	if m == nil || !m.isWritable {
		return
	}
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if change() {
		_ = m.save()
	}
}

// save replaces the file in one step. If the content is the same, it only sets the file's time, without a sync.
func (m *memory) save() error {
	if former, _ := m.read(); reflect.DeepEqual(former, m.content) {
		return os.Chtimes(m.file, time.Now(), time.Now())
	}
	return replaceJSON(m.file, m.content)
}

// replaceJSON replaces a file in one step.
func replaceJSON(name string, content any) error {
	file, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".*.new")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	encoder := json.NewEncoder(file)
	encoder.SetIndent("", "  ")
	if encoder.Encode(content) != nil || file.Sync() != nil || file.Close() != nil {
		return errors.New("cannot write " + file.Name())
	}
	return os.Rename(file.Name(), name)
}
