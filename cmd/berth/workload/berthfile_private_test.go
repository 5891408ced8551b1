package workload

import (
	"testing"

	"berth/cmd/berth/folder"
	"berth/model"
)

func TestCommandsGetPrivateData(t *testing.T) {
	for _, c := range []struct {
		file     string
		typed    string
		template model.Spec
		want     bool
	}{
		{file: "env: {MODE: fast}\ncache: none\napi: none\nvar: a=b", typed: "env=MODE=slow var=a=c"},
		{file: "secret: TOKEN", want: true},
		{file: "share: data", want: true},
		{file: "env: HOME", want: true},
		{file: "env: {HOME: null}", want: true},
		{file: "env-file: .env", want: true},
		{file: "var: password", want: true},
		{file: "cache: models", want: true},
		{file: "api: services", want: true},
		{file: "tasks: {a: x, b: {command: x, after: a}}", want: true},
		{file: "tasks: {a: x, b: {command: x, secret: TOKEN}}", want: true},
		{typed: "share=data", want: true},
		{typed: "env=HF_TOKEN=abc", want: true},
		{typed: "var=password", want: true},
		{template: model.Spec{Shares: []model.ShareMount{{Name: "data"}}}, want: true},
		{template: model.Spec{API: model.APIJobs}, want: true},
	} {
		n := &createFlags{file: &berthFile{path: berthFileName, folder: &folder.Folder{Path: t.TempDir()}}}
		if err := n.file.parse([]byte("gpus: 1\n" + c.file)); err != nil {
			t.Fatal(err)
		}
		n.requestFlags = *parseFlags(t, c.typed)
		n.typed = n.request

		if got := n.commandsGetPrivateData(&model.Template{Spec: c.template}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
