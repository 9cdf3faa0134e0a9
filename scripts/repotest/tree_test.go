package repotest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"strings"
	"sync"
	"testing"
)

const modulePath = "github.com/bulkhead-ai/bulkhead"

// TestMain runs the tests in the repository's root, so that all paths are relative to it.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
}

// listedPackage is the part of the output of "go list -json" that the tests use.
type listedPackage struct {
	ImportPath string
	Name       string
	Imports    []string // direct imports
	Deps       []string // direct and indirect imports
}

// runGoList lists the module's packages once for all tests.
var runGoList = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "list", "-json=ImportPath,Name,Imports,Deps", "./...").Output()
})

// listPackages returns the module's packages by directory. The root package has the key ".".
func listPackages(t *testing.T) map[string]listedPackage {
	t.Helper()
	out, err := runGoList()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}

	packages := map[string]listedPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var pkg listedPackage
		if err := decoder.Decode(&pkg); err != nil {
			t.Fatalf("decode the output of go list: %v", err)
		}
		dir, _ := moduleDir(pkg.ImportPath)
		packages[dir] = pkg
	}
	if len(packages) < 10 {
		t.Fatalf("go list found only %d packages", len(packages))
	}
	return packages
}

// moduleDir returns the directory of an import path, and whether the path belongs to this module.
func moduleDir(importPath string) (dir string, inModule bool) {
	if importPath == modulePath {
		return ".", true
	}
	return strings.CutPrefix(importPath, modulePath+"/")
}

// isWithin reports whether the slash-separated name equals parent or is below it.
func isWithin(name, parent string) bool {
	return name == parent || strings.HasPrefix(name, parent+"/")
}

// readFiles returns the contents of the repository's files with the given extension, by path. It
// skips test data, installed dependencies and hidden directories.
func readFiles(t *testing.T, extension string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := name != "." && strings.HasPrefix(entry.Name(), ".")
		skipped := hidden || entry.Name() == "node_modules" || entry.Name() == "testdata"
		if entry.IsDir() && skipped {
			return fs.SkipDir
		}
		if !entry.IsDir() && path.Ext(name) == extension {
			files[name] = readFile(t, name)
		}
		return nil
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d %s files: %v", len(files), extension, err)
	}
	return files
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// parseSources parses the hand-written Go files that are not tests, and returns them by path.
func parseSources(t *testing.T) (*token.FileSet, map[string]*ast.File) {
	t.Helper()
	positions := token.NewFileSet()
	files := map[string]*ast.File{}
	for name, text := range readFiles(t, ".go") {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(positions, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if !ast.IsGenerated(file) {
			files[name] = file
		}
	}
	return positions, files
}
