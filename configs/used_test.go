package configs

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestEveryConfigSettingIsUsedByNonTestCode finds settings that are parsed and validated but have no effect. It
// type-checks the supervisor and requires that non-test code reads every field of Server somewhere
// outside validation and the filling in of defaults.
func TestEveryConfigSettingIsUsedByNonTestCode(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles and type-checks the supervisor")
	}
	self := reflect.TypeFor[Server]().PkgPath()
	packages := listPackages(t, "../supervisor/bulkhead")

	fset := token.NewFileSet()
	conf := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(packages[path].Export)
	})}
	read := map[string]bool{}
	for path, pkg := range packages {
		if path != self && !slices.Contains(pkg.Deps, self) {
			continue
		}
		var files []*ast.File
		for _, name := range pkg.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(pkg.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
		info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
		if _, err := conf.Check(path, fset, files, info); err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			collectFieldReads(file, info, path == self, read)
		}
	}

	for field, setting := range settingPaths(reflect.TypeFor[Server](), "") {
		if !read[field] {
			t.Errorf("setting %s (%s) is never read outside validation: apply it or remove it", setting, field)
		}
	}
}

// listedPackage is the part of the output of "go list -json" that the test needs.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles, Deps           []string
}

// listPackages compiles the main package in dir and returns it and its dependencies by import path.
func listPackages(t *testing.T, dir string) map[string]listedPackage {
	t.Helper()
	cmd := exec.Command("go", "list", "-export", "-deps", "-buildvcs=false", "-json=ImportPath,Dir,Export,GoFiles,Deps", dir)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}

	packages := map[string]listedPackage{}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var pkg listedPackage
		if err := dec.Decode(&pkg); err != nil {
			t.Fatal(err)
		}
		packages[pkg.ImportPath] = pkg
	}
	return packages
}

// collectFieldReads records each struct field that file reads in the set read, as "PKGPATH.Type.Field". If
// skipValidation is set, it ignores functions that validate a configuration or fill in defaults.
func collectFieldReads(file *ast.File, info *types.Info, skipValidation bool, read map[string]bool) {
	assigned := map[ast.Expr]bool{}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			return !skipValidation || !isValidationOrDefaultsFunc(node)
		case *ast.AssignStmt:
			for _, target := range node.Lhs {
				assigned[target] = true
			}
		case *ast.SelectorExpr:
			if sel := info.Selections[node]; sel != nil && sel.Kind() == types.FieldVal && !assigned[node] {
				markSelectedFieldAsRead(sel, read)
			}
		}
		return true
	})
}

// markSelectedFieldAsRead records in the set named read the struct field that the selector expression sel
// accesses, along with the embedded fields that lead to it.
func markSelectedFieldAsRead(sel *types.Selection, read map[string]bool) {
	typ := sel.Recv()
	for _, index := range sel.Index() {
		if pointer, ok := typ.Underlying().(*types.Pointer); ok {
			typ = pointer.Elem()
		}
		field := typ.Underlying().(*types.Struct).Field(index)
		read[typ.String()+"."+field.Name()] = true
		typ = field.Type()
	}
}

// isValidationOrDefaultsFunc reports whether fn is unexported or is Validate. The settings take effect in other
// packages, or through exported helpers of this package such as TLS.Enabled.
func isValidationOrDefaultsFunc(fn *ast.FuncDecl) bool {
	return !fn.Name.IsExported() || fn.Name.Name == "Validate"
}

// settingPaths returns the YAML path of every field below typ, keyed by "PKGPATH.Type.Field".
func settingPaths(typ reflect.Type, prefix string) map[string]string {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct {
		return nil
	}

	settings := map[string]string{}
	for i := range typ.NumField() {
		field := typ.Field(i)
		name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if name == "" || name == "-" {
			continue
		}
		settings[typ.PkgPath()+"."+typ.Name()+"."+field.Name] = prefix + name
		maps.Copy(settings, settingPaths(field.Type, prefix+name+"."))
	}
	return settings
}
