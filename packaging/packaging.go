// Package packaging contains the files that ship with berth's binaries. berthd embeds the built-in templates.
package packaging

import (
	"embed"
	"io/fs"
)

//go:embed templates/*.json
var templateFiles embed.FS

// Templates returns the built-in templates. Each file is a model.Template, in the JSON format of the native API.
func Templates() fs.FS {
	sub, err := fs.Sub(templateFiles, "templates")
	if err != nil {
		panic(err) // the directory is embedded
	}
	return sub
}
