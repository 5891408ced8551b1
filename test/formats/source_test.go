package formats

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

// keptFolders have the code that writes files or backups, labels containers, or talks to processes of other versions.
var keptFolders = []string{
	"agent", "backupstore", "cluster", "cmd/berth/cli", "cmd/berth-helper", "cmd/berthd", "daemon", "gpu", "model", "runtime", "state/snapshots",
	"guest", "internal/durablefile",
}

// TestKeptFiles requires that the JSON of files and protocols, the keys of berthd.toml, and the names of files, labels and
// paths between nodes stay as in all releases. Most of these types aren't exported, so the test reads the source.
func TestKeptFiles(t *testing.T) {
	source := describeSource(t, os.DirFS("../.."), keptFolders)
	now := source.description()
	wantParts(t, now, "json model.Assignment.run", "json cmd/berthd.dataVersion.cluster_version", "toml daemon/config.Config.data_dir",
		`constant "dev.berth/run"`, `constant "/node/report"`, `constant "cluster.json"`,
		"json backupstore.head.key_id", `constant "acme account"`, `constant "run tokens"`)

	removed := readRemovals(t)
	store.forEachDescription(t, "files", now, func(release string, kept Description) {
		for _, problem := range removed.compareFiles(source.followMoves(kept)) {
			t.Errorf("against %s: %s (docs/internals/formats.md)", release, problem)
		}
	})
}

// keptConstant matches the names of constants whose texts are outside of the program.
var keptConstant = regexp.MustCompile(`^([lL]abel|path|protocol)[A-Z]|(Label|File|Folder|Dir|Name|Prefix|Suffix|Magic|Layout|Purpose)$|^(FileType|magic)$`)

type sourceDescriber struct {
	types map[string]ast.Expr // by folder and name
	parts map[string]Part
}

func describeSource(t *testing.T, source fs.FS, folders []string) sourceDescriber {
	t.Helper()
	d := sourceDescriber{types: map[string]ast.Expr{}, parts: map[string]Part{}}
	for _, folder := range folders {
		err := fs.WalkDir(source, folder, func(name string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir() && (strings.HasSuffix(name, "test") || entry.Name() == "testdata"):
				return fs.SkipDir
			case strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go"):
				return d.readFile(source, name)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, t := range d.types {
		for _, tag := range []string{"json", "toml"} {
			if s, ok := t.(*ast.StructType); ok && hasTag(s, tag) {
				d.addStruct(tag, name, s)
			}
		}
	}
	return d
}

func (d sourceDescriber) description() Description { return Description{Parts: d.parts} }

func (d sourceDescriber) readFile(source fs.FS, name string) error {
	text, err := fs.ReadFile(source, name)
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, decl := range file.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok {
			continue
		}
		for _, spec := range group.Specs {
			if t, ok := spec.(*ast.TypeSpec); ok {
				d.types[path.Dir(name)+"."+t.Name.Name] = t.Type
			} else if group.Tok == token.CONST {
				d.addConstants(spec.(*ast.ValueSpec))
			}
		}
	}
	return nil
}

// addConstants describes the texts of keptConstant, and those with a type, which are the values of enums.
func (d sourceDescriber) addConstants(spec *ast.ValueSpec) {
	for i, value := range spec.Values {
		if literal, ok := value.(*ast.BasicLit); ok && literal.Kind == token.STRING && (spec.Type != nil || keptConstant.MatchString(spec.Names[i].Name)) {
			d.parts["constant "+literal.Value] = Part{}
		}
	}
}

func tagOf(field *ast.Field, key string) (string, bool) {
	if field.Tag == nil {
		return "", false
	}
	text, _ := strconv.Unquote(field.Tag.Value)
	return reflect.StructTag(text).Lookup(key)
}

func hasTag(s *ast.StructType, key string) bool {
	for _, field := range s.Fields.List {
		if _, ok := tagOf(field, key); ok {
			return true
		}
	}
	return false
}

// addStruct describes a struct, and the structs without tags that it contains.
func (d sourceDescriber) addStruct(tag, name string, s *ast.StructType) {
	parent := tag + " " + name
	if _, known := d.parts[parent]; known {
		return
	}
	d.parts[parent] = Part{}
	folder, _, _ := strings.Cut(name, ".")
	for _, field := range s.Fields.List {
		value, _ := tagOf(field, tag)
		key, _, _ := strings.Cut(value, ",")
		var keys []string
		for _, n := range field.Names {
			if n.IsExported() {
				keys = append(keys, n.Name)
			}
		}
		switch {
		case key == "-":
			continue
		case key != "":
			keys = []string{key}
		case field.Names == nil:
			keys = []string{"embedded " + types.ExprString(field.Type)}
		}
		for _, key := range keys {
			d.parts[parent+"."+key] = Part{Parent: parent, Type: d.shapeOf(tag, folder, name+"."+key, field.Type)}
		}
	}
}

// shapeOf returns a type as JSON and TOML see it: without pointers, and without the names of types that aren't structs.
// name is the name for a struct without its own name.
func (d sourceDescriber) shapeOf(tag, folder, name string, t ast.Expr) string {
	switch t := t.(type) {
	case *ast.StarExpr:
		return d.shapeOf(tag, folder, name, t.X)
	case *ast.ArrayType:
		return "[]" + d.shapeOf(tag, folder, name, t.Elt)
	case *ast.MapType:
		return "map[" + d.shapeOf(tag, folder, name, t.Key) + "]" + d.shapeOf(tag, folder, name, t.Value)
	case *ast.StructType:
		d.addStruct(tag, name, t)
		return name
	case *ast.Ident:
		if declared, ok := d.types[folder+"."+t.Name]; ok {
			return d.shapeOf(tag, folder, folder+"."+t.Name, declared)
		}
	}
	return types.ExprString(t)
}

// TestSourceChanges shows Compare changes of a small package.
func TestSourceChanges(t *testing.T) {
	source := strings.ReplaceAll(`package a
		const labelRun, other = "berth/run", "other"
		type kind string
		const small kind = "small"
		type inner struct{ Count int; hidden int }
		type file struct { Kind kind 'json:"kind"'; Inner []*inner 'json:"inner,omitempty"'; Cache int 'json:"-"' }
		type config struct { Logs struct { Max int64 'toml:"max_mib"' } 'toml:"logs"' }`, "'", "`")
	describe := func(text string) Description {
		return describeSource(t, fstest.MapFS{"a/a.go": {Data: []byte(text)}}, []string{"a"}).description()
	}
	for _, c := range []struct{ old, now, want string }{
		{"berth/run", "berth/job", `constant "berth/run" is gone`},
		{`"other"`, `"another"`, ""},
		{`"small"`, `"tiny"`, `constant "small" is gone`},
		{"Kind kind", "Sort *string", ""},
		{"kind string", "kind int", `json a.file.kind has changed from "string" to "int"`},
		{`json:"kind"`, `json:"sort"`, "json a.file.kind is gone"},
		{"Count int", "Number int", "json a.inner.Count is gone"},
		{"hidden int", "More int", ""},
		{"Cache int", "Cache string", ""},
		{"max_mib", "max_gib", "toml a.config.logs.max_mib is gone"},
	} {
		wantProblem(t, c.now, Compare(describe(source), describe(strings.Replace(source, c.old, c.now, 1))), c.want)
	}
}
