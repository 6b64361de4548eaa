// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAnnouncedLength(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	file.WriteString("12345")
	for _, source := range []io.ReadSeeker{file, strings.NewReader("12345"), io.NewSectionReader(file, 0, 5)} {
		source.Seek(2, io.SeekStart)
		if count := newRepeatedSource(source).byteCount; count == nil || *count != 3 {
			t.Errorf("%T does not announce its remaining 3 bytes", source)
		}
	}
	if newRepeatedSource(bufio.NewReader(file)).byteCount != nil {
		t.Error("a stream announces a length")
	}
}
