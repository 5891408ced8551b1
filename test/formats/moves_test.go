package formats

import (
	"go/ast"
	"maps"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// typeName matches the name of a type with its folder or package, such as model/oci.Blob or oci.Blob.
var typeName = regexp.MustCompile(`[\w/-]+\.\w+`)

// followMoves returns a release's description and the present one, with each type under its present name in both. So
// a type can move to another package, and be exported for that, without changing the format.
func (d sourceDescriber) followMoves(release Description) (kept, now Description) {
	keptTypes := map[string]bool{}
	for p := range release.Parts {
		keptTypes[typeName.FindString(p)] = true
	}

	// Resolving a type's shape adds the structs in it to the description, so use a copy.
	scratch := sourceDescriber{types: d.types, parts: maps.Clone(d.parts)}
	resolved := map[string]string{}
	var resolve func(string) string
	resolve = func(name string) string {
		if _, ok := resolved[name]; ok {
			return resolved[name]
		}

		found := d.findType(name, keptTypes)
		resolved[name] = found
		if _, isStruct := d.types[found].(*ast.StructType); !isStruct && d.types[found] != nil {
			folder, _, _ := strings.Cut(found, ".")
			resolved[name] = typeName.ReplaceAllStringFunc(scratch.shapeOf("json", folder, found, d.types[found]), resolve)
		}
		return resolved[name]
	}

	resolvePath := func(p string) string {
		if strings.HasPrefix(p, "constant ") {
			return p
		}
		p, embedded, isEmbedded := strings.Cut(p, ".embedded ")
		if name := typeName.FindString(p); name != "" {
			p = strings.Replace(p, name, d.findType(name, keptTypes), 1)
		}
		if isEmbedded {
			p += ".embedded " + strings.ToLower(bareName(embedded))
		}
		return p
	}

	kept.Parts = map[string]Part{}
	now.Parts = map[string]Part{}
	for _, pair := range []struct{ from, to map[string]Part }{{release.Parts, kept.Parts}, {d.parts, now.Parts}} {
		for p, part := range pair.from {
			part.Parent = resolvePath(part.Parent)
			part.Type = typeName.ReplaceAllStringFunc(part.Type, resolve)
			pair.to[resolvePath(p)] = part
		}
	}
	return kept, now
}

// findType returns the folder and name that a type has now, or name itself if it's not clear which type that is.
func (d sourceDescriber) findType(name string, keptTypes map[string]bool) string {
	if d.types[name] != nil {
		return name
	}

	var inPackage, moved []string
	for other := range d.types {
		if path.Base(other) == name {
			inPackage = append(inPackage, other)
		} else if !keptTypes[other] && strings.EqualFold(bareName(other), bareName(name)) {
			moved = append(moved, other)
		}
	}

	if len(inPackage) == 1 {
		return inPackage[0]
	}
	if len(moved) == 1 {
		return moved[0]
	}
	return name
}

// bareName returns the name of a type without its package.
func bareName(name string) string { return name[strings.LastIndex(name, ".")+1:] }

func TestMovedTypes(t *testing.T) {
	describe := func(a, b string) sourceDescriber {
		return describeSource(t, fstest.MapFS{
			"a/a.go":   {Data: []byte("package a\n" + strings.ReplaceAll(a, "'", "`"))},
			"a/b/b.go": {Data: []byte("package b\n" + strings.ReplaceAll(b, "'", "`"))},
		}, []string{"a"})
	}
	release := describe(`
		type kind string
		type inner struct { Count int 'json:"count"' }
		type file struct { inner; Kind kind 'json:"kind"'; List []inner 'json:"list"' }`, "").description()

	const file = `type file struct { b.Inner; Kind b.Kind 'json:"kind"'; List []b.Inner 'json:"list"' }`
	const moved = `type Kind string; type Inner struct { Count int 'json:"count"' }`
	for _, c := range []struct{ old, now, want string }{
		{"", "", ""},
		{`json:"count"`, `json:"number"`, "json a/b.Inner.count is gone"},
		{"Kind string", "Kind int", `json a.file.kind has changed from "string" to "int"`},
	} {
		source := describe(file, strings.Replace(moved, c.old, c.now, 1))
		wantProblem(t, c.now, Compare(source.followMoves(release)), c.want)
	}
}
