package spawn

import (
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckPluginExplainsWhyPluginCannotRun(t *testing.T) {
	s := startSpawner(t, nil)
	good, err := os.ReadFile(sandboxEscapeProgram)
	if err != nil {
		t.Fatal(err)
	}
	foreign, linked := append([]byte(nil), good...), append([]byte(nil), good...)
	binary.LittleEndian.PutUint16(foreign[18:], uint16(elf.EM_S390))
	headers := binary.LittleEndian.Uint64(linked[32:]) // offset of the program headers; the first becomes PT_INTERP
	binary.LittleEndian.PutUint32(linked[headers:], uint32(elf.PT_INTERP))
	for _, c := range []struct {
		name   string
		binary []byte
		want   string // part of the expected error; empty if the plugin can run
	}{
		{"good", good, ""},
		{"panics", good, "no configuration"},
		{"prints", good, `writes "listening`},
		{"newer", good, `endpoint "dreams"`},
		{"silent", good, "standard output"},
		{"foreign", foreign, "GOARCH="},
		{"linked", linked, "CGO_ENABLED=0"},
		{"cut", good[:30], "ELF"},
	} {
		path := filepath.Join(t.TempDir(), "plugin")
		if err := os.WriteFile(path, c.binary, 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		err = s.CheckPlugin(c.name, digestOf(t, path), f)
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
