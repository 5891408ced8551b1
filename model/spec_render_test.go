package model

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/model/process"
	"berth/test/support/tier"
)

func notebook() *Template {
	return &Template{
		Name: "notebook", Spec: Spec{Image: "notebook:${tag}", StopGrace: new(int64(30)),
			VolumePath: "/home", Command: []string{"serve", "--port=${port}", "$HOME ${NOT_ONE} $port"},
			Env:   []process.EnvVar{{Name: "TOKEN", Value: "x-${token}"}, {Name: "DEBUG", Value: "${debug}"}},
			Ports: []Port{{Name: "web", Number: "${port}", Protocol: "HTTP", Publish: true}}}, Kind: KindInteractive,
		Variables: []Variable{
			{Name: "tag", Type: VarString, Default: "v1", Options: []string{"v1", "v2"}},
			{Name: "port", Type: VarInt, Default: "8888"},
			{Name: "debug", Type: VarBool},
			{Name: "token", Type: VarSecret, Required: true},
			{Name: "ssh", Type: VarPublicKey},
		},
	}
}

func TestValidateTemplate(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*Template)
		field  string
	}{
		"good":               {func(*Template) {}, ""},
		"name":               {func(n *Template) { n.Name = "Note Book" }, "name"},
		"no image":           {func(n *Template) { n.Image = "" }, "image"},
		"kind":               {func(n *Template) { n.Kind = KindExternal }, "kind"},
		"grace":              {func(n *Template) { n.StopGrace = new(int64(-1)) }, "stop_grace_seconds"},
		"long grace":         {func(n *Template) { n.StopGrace = new(int64(601)) }, "stop_grace_seconds"},
		"resources":          {func(n *Template) { n.Resources.GPUCount = -1 }, "resources.gpu_count"},
		"variable's name":    {func(n *Template) { n.Variables[0].Name = "TAG" }, "variables"},
		"variable's type":    {func(n *Template) { n.Variables[0].Type = "float" }, "variables.tag"},
		"variable twice":     {func(n *Template) { n.Variables[1].Name = "tag" }, "variables.tag"},
		"default type":       {func(n *Template) { n.Variables[1].Default = "eighty" }, "template.variables.port"},
		"default option":     {func(n *Template) { n.Variables[0].Default = "v3" }, "template.variables.tag"},
		"default secret":     {func(n *Template) { n.Variables[3].Default = "hunter2" }, "variables.token"},
		"secret options":     {func(n *Template) { n.Variables[3].Options = []string{"hunter2"} }, "variables.token"},
		"env name":           {func(n *Template) { n.Env[0].Name = "A B" }, "env"},
		"env name with dots": {func(n *Template) { n.Env[0].Name = "discovery.type" }, ""},
		"for berth-helper":   {func(n *Template) { n.Env[0].Name = "BERTH_SSH_KEY" }, ""},
		"reserved for GPUs":  {func(n *Template) { n.Env[0].Name = "NVIDIA_VISIBLE_DEVICES" }, "env"},
		"for programs":       {func(n *Template) { n.Env[0].Name = "NVIDIA_TF32_OVERRIDE" }, ""},
		"literal":            {func(n *Template) { n.Command[0] = "$${nothing} $${token}" }, ""},
		"dollar and name":    {func(n *Template) { n.Command[0] = "$$${nothing}" }, "command"},
		"unknown in command": {func(n *Template) { n.Command[0] = "${nothing}" }, "command"},
		"unknown in env":     {func(n *Template) { n.Env[1].Value = "${nothing}" }, "env.DEBUG"},
		"unknown in port":    {func(n *Template) { n.Ports[0].Number = "${nothing}" }, "ports.web"},
		"unknown in image":   {func(n *Template) { n.Image = "${nothing}" }, "image"},
		"secret in command":  {func(n *Template) { n.Command[0] = "--token=${token}" }, "command"},
		"the same as in env": {func(n *Template) { n.Command[0] = n.Env[0].Value }, "command"},
		"secret in image":    {func(n *Template) { n.Image = "${token}" }, "image"},
		"secret in port":     {func(n *Template) { n.Ports[0].Number = "${token}" }, "ports.web"},
		"zero in text":       {func(n *Template) { n.Description = "a\x00" }, "description"},
		"long text":          {func(n *Template) { n.Description = strings.Repeat("a", MaxText+1) }, "description"},
		"zero in image":      {func(n *Template) { n.Image = "a\x00" }, "image"},
		"line in image":      {func(n *Template) { n.Image = "a\n" }, "image"},
		"zero in command":    {func(n *Template) { n.Command[0] = "a\x00" }, "command"},
		"zero in entrypoint": {func(n *Template) { n.Entrypoint = []string{"a\x00"} }, "entrypoint"},
		"many entrypoints":   {func(n *Template) { n.Entrypoint = make([]string, MaxArguments+1) }, "entrypoint"},
		"long entrypoint":    {func(n *Template) { n.Entrypoint = slices.Repeat([]string{strings.Repeat("a", MaxArgumentSize)}, 9) }, "template"},
		"secret entrypoint":  {func(n *Template) { n.Entrypoint = []string{"${token}"} }, "entrypoint"},
		"script":             {func(n *Template) { n.Command[0] = "set -e\n\tserve" }, ""},
		"long argument":      {func(n *Template) { n.Command[0] = strings.Repeat("a", MaxArgumentSize+1) }, "command"},
		"many arguments":     {func(n *Template) { n.Command = make([]string, MaxArguments+1) }, "command"},
		"large":              {func(n *Template) { n.Command = slices.Repeat([]string{strings.Repeat("a", MaxArgumentSize)}, 9) }, "template"},
		"zero in env":        {func(n *Template) { n.Env[1].Value = "a\x00" }, "env.DEBUG"},
		"long env":           {func(n *Template) { n.Env[1].Value = strings.Repeat("a", MaxArgumentSize+1) }, "env.DEBUG"},
		"long env name":      {func(n *Template) { n.Env[1].Name = strings.Repeat("A", MaxName+1) }, "env"},
		"much env":           {func(n *Template) { n.Env = slices.Repeat(n.Env, MaxEnv) }, "env"},
		"zero in port":       {func(n *Template) { n.Ports[0].Name = "a\x00" }, "ports"},
		"zero in protocol":   {func(n *Template) { n.Ports[0].Protocol = "a\x00" }, "ports"},
		"many ports":         {func(n *Template) { n.Ports = slices.Repeat(n.Ports, MaxPorts+1) }, "ports"},
		"zero in volume":     {func(n *Template) { n.VolumePath = "/a\x00" }, "volume_path"},
		"zero in probe":      {func(n *Template) { n.Probe = &Probe{HTTPPath: "/a\x00"} }, "probe.http_path"},
		"many variables":     {func(n *Template) { n.Variables = slices.Repeat(n.Variables, MaxVariables) }, "variables"},
		"zero in variable":   {func(n *Template) { n.Variables[0].Description = "a\x00" }, "variables.tag"},
		"zero in default":    {func(n *Template) { n.Variables[1].Default = "1\x00" }, "template.variables.port"},
		"zero in option":     {func(n *Template) { n.Variables[0].Options[1] = "a\x00" }, "variables.tag.options"},
		"many options":       {func(n *Template) { n.Variables[0].Options = make([]string, MaxOptions+1) }, "variables.tag.options"},
		"variables everywhere": {func(n *Template) {
			n.Command = slices.Repeat([]string{strings.Repeat("${tag}", 10)}, MaxVariableUses/10)
		}, "variables"},
		"shm":                 {func(n *Template) { n.ShmMiB = new(int64(-1)) }, "shm_mib"},
		"pids":                {func(n *Template) { n.PidsLimit = new(int64(-1)) }, "pids_limit"},
		"dollar without name": {func(n *Template) { n.Command[0] = "$nothing ${UPPER} ${} $" }, ""},
	} {
		n := notebook()
		c.change(n)
		check(t, what, n.Validate(), c.field)
	}
}

func TestRender(t *testing.T) {
	spec, public, secrets, err := notebook().Render(map[string]string{"token": "hunter2", "port": "9999", "tag": "v2"}, func() string { return "random" })
	if err != nil {
		t.Fatal(err)
	}
	want := RunSpec{
		Image: "notebook:v2", Command: []string{"serve", "--port=9999", "$HOME ${NOT_ONE} $port"},
		Env:   []process.EnvVar{{Name: "TOKEN", Value: "x-${token}"}, {Name: "DEBUG", Value: ""}}, // the node replaces the secret
		Ports: []Port{{Name: "web", Number: "9999", Protocol: "HTTP", Publish: true}}, VolumePath: "/home", StopGrace: 30, Stoppable: true,
	}
	if diff := cmp.Diff(want, spec); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff(map[string]string{"tag": "v2", "port": "9999", "debug": "", "ssh": ""}, public); diff != "" {
		t.Error(diff)
	}
	if len(secrets) != 1 || secrets["token"].Reveal() != "hunter2" {
		t.Errorf("secrets: %d", len(secrets))
	}
}

func TestRenderRefuses(t *testing.T) {
	for what, c := range map[string]struct {
		values map[string]string
		want   string
	}{
		"missing":  {map[string]string{}, "template.variables.token: is required by template notebook (secret)"},
		"unknown":  {map[string]string{"tokn": "x"}, "template.variables.tokn: not defined by template notebook (available: tag, port, debug, token, ssh)"},
		"int":      {map[string]string{"token": "x", "port": "80.5"}, `template.variables.port: must be an integer (got "80.5")`},
		"bool":     {map[string]string{"token": "x", "debug": "yes"}, `template.variables.debug: must be true or false (got "yes")`},
		"option":   {map[string]string{"token": "x", "tag": "v9"}, `template.variables.tag: must be one of v1, v2 (got "v9")`},
		"key":      {map[string]string{"token": "x", "ssh": "AAAA"}, "template.variables.ssh: must be an OpenSSH public key"},
		"zero":     {map[string]string{"token": "hunter2\x00"}, "template.variables.token: can't contain a NUL byte"},
		"rendered": {map[string]string{"token": "x", "ssh": "ssh-" + strings.Repeat("v", MaxText-4)}, "command: too long (36864 bytes, max 32768)"},
		"too long": {map[string]string{"token": strings.Repeat("hunter2", MaxText)}, "template.variables.token: too long (28672 bytes, max 4096)"},
	} {
		n := notebook()
		n.Command = append(n.Command, strings.Repeat("${ssh}", 9))
		_, _, _, err := n.Render(c.values, func() string { return "random" })
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want %q", what, err, c.want)
		}
	}
	_, _, _, err := (&Template{Name: "bare"}).Render(map[string]string{"a": "b"}, func() string { return "random" })
	if err == nil || !strings.Contains(err.Error(), "available: none") {
		t.Error(err)
	}
	if _, _, _, err := notebook().Render(map[string]string{"token": "x", "ssh": "ssh-ed25519 AAAA me", "debug": "true"},
		func() string { return "random" }); err != nil {
		t.Error(err)
	}
}

// TestImageChoice checks that the image of a request replaces the image of any template, and that the
// options of a variable hold.
func TestImageChoice(t *testing.T) {
	variable := Variable{Name: "image", Type: VarString, Default: "debian:12", Options: []string{"debian:12", "python:3.12"}}
	for _, test := range []struct {
		template, image, value string // value is that of the variable
		want, recorded         string // the image, and the public value of the variable
		err                    string
	}{
		{template: "${image}", want: "debian:12", recorded: "debian:12"},
		{template: "${image}", image: "python:3.12", want: "python:3.12", recorded: "python:3.12"},
		{template: "${image}", image: "python:3.12", value: "python:3.12", want: "python:3.12", recorded: "python:3.12"},
		{template: "${image}", image: "python:3.12", value: "debian:12", err: `image: python:3.12 conflicts with debian:12, set by variable "image" of template t`},
		{template: "${image}", image: "evil", err: `one of debian:12, python:3.12 (got "evil")`},
		{template: "registry.lab/${image}", image: "evil", want: "evil", recorded: "debian:12"},
		{template: "fixed:1", image: "python:3.12", want: "python:3.12", recorded: "debian:12"},
	} {
		template := &Template{Name: "t", Spec: Spec{Image: test.template}, Variables: []Variable{variable}}
		request := &CreateInstanceRequest{Spec: Spec{Image: test.image}}
		if test.value != "" {
			request.Template.Variables = map[string]string{"image": test.value}
		}
		spec, public, _, err := request.Render(template, nil)
		switch {
		case test.err != "":
			if err == nil || !strings.Contains(err.Error(), test.err) {
				t.Errorf("%+v: %v", test, err)
			}
		case err != nil || spec.Image != test.want || public["image"] != test.recorded || template.Image != test.template:
			t.Errorf("%+v: image %q, variables %v, error %v", test, spec.Image, public, err)
		}
	}
}

// TestReplacedEnvNeedsNoVariable checks that a secret or a variable of the request also stands for a required
// variable of the template.
func TestReplacedEnvNeedsNoVariable(t *testing.T) {
	template := &Template{Name: "t", Spec: Spec{Image: "demo", Env: []process.EnvVar{{Name: "HF_TOKEN", Value: "${token}"}, {Name: "OTHER", Value: "x"}}},
		Variables: []Variable{{Name: "token", Type: VarSecret, Required: true}}}
	for says, request := range map[string]*CreateInstanceRequest{
		"is required":     {Spec: Spec{Env: []process.EnvVar{{Name: "OTHER", Value: "y"}}}},
		"OTHER=x":         {Spec: Spec{Secrets: []SecretRef{{Name: "HF_TOKEN"}}}},
		"HF_TOKEN=${own}": {Spec: Spec{Env: []process.EnvVar{{Name: "HF_TOKEN", Value: "${own}"}}}},
	} {
		spec, _, _, err := request.Render(template, nil)
		got := fmt.Sprint(err)
		for _, v := range spec.Env {
			got += " " + v.Name + "=" + v.Value
		}
		if !strings.Contains(got, says) {
			t.Errorf("%+v: %s, want %s", request, got, says)
		}
	}
}

// TestPortsOfARequest checks that the ports of a request are added to those of the template, and which ports are
// refused.
func TestPortsOfARequest(t *testing.T) {
	template := &Template{Name: "t",
		Spec:      Spec{Image: "demo", Ports: []Port{{"page", "8888", "HTTP", "/?token=${token}", false}, {"ssh", "22", "SSH", "", false}}},
		Variables: []Variable{{Name: "token", Type: VarSecret}}}
	many := make([]Port, MaxOwnPorts+1)
	for i := range many {
		many[i] = Port{Name: fmt.Sprint(i + 1), Number: fmt.Sprint(i + 1), Protocol: "TCP"}
	}
	for _, test := range []struct {
		ports []Port
		want  string
	}{
		{nil, "[{page 8888 HTTP /?token=${token} false} {ssh 22 SSH  false}] <nil>"},
		{[]Port{{"6006", "6006", "HTTP", "", false}, {"db", "5432", "TCP", "", false}}, "{ssh 22 SSH  false} {6006 6006 HTTP  false} {db 5432 TCP  false}] <nil>"},
		{[]Port{{"page", "80", "HTTP", "/x", false}}, "[{page 80 HTTP /x false} {ssh 22 SSH  false}] <nil>"},
		{[]Port{{Name: "page", Publish: true}}, "[{page 8888 HTTP /?token=${token} true} {ssh 22 SSH  false}] <nil>"},
		{[]Port{{Name: "page", Publish: true}, {"page", "80", "HTTP", "/x", false}}, "[{page 80 HTTP /x true} {ssh 22 SSH  false}] <nil>"},
		{[]Port{{"6006", "6006", "HTTP", "", true}}, "{6006 6006 HTTP  true}] <nil>"},
		{[]Port{{Name: "6006", Publish: true}}, "the template has no port with this name"},
		{[]Port{{Name: "page"}}, `protocol must be one of`},
		{[]Port{{"80", "80", "HTTP", "", false}, {"80", "80", "TCP", "", false}}, "ports.80: duplicate"},
		{[]Port{{"80", "80", "FTP", "", false}}, `one of HTTP, HTTPS, TCP, SSH (got "FTP")`},
		{[]Port{{"80", "65536", "TCP", "", false}}, `65535 (got "65536")`},
		{[]Port{{"My page", "80", "HTTP", "", false}}, "only lowercase letters, digits and hyphens"},
		{[]Port{{"80", "80", "TCP", "/x", false}}, "can have a path"},
		{many[:MaxOwnPorts], "<nil>"},
		{many, "max 16"},
	} {
		spec, _, _, err := (&CreateInstanceRequest{Spec: Spec{Ports: test.ports}}).Render(template, nil)
		if got := fmt.Sprint(spec.Ports, " ", err); !strings.Contains(got, test.want) {
			t.Errorf("%v: %s, not %s", test.ports, got, test.want)
		}
	}
}

// TestOnlySSHIsPublishedByDefault checks which ports have an address without a login at berth.
func TestOnlySSHIsPublishedByDefault(t *testing.T) {
	tier.Invariant(t)
	for _, protocol := range portProtocols {
		if p := (Port{Protocol: protocol}); p.IsPublished() != (protocol == "SSH") {
			t.Errorf("a port with the protocol %s is published: %t", protocol, p.IsPublished())
		}
		if p := (Port{Protocol: protocol, Publish: true}); !p.IsPublished() {
			t.Errorf("a port with the protocol %s isn't published, although somebody asked for it", protocol)
		}
	}
}

// A request of 1 MiB can have tens of thousands of items in a list. The work must not grow with the square of this number.
func TestLongListsOfARequest(t *testing.T) {
	const items = 1000
	var env, secrets CreateInstanceRequest
	for i := range items {
		env.Env = append(env.Env, process.EnvVar{Name: fmt.Sprint("A", i)})
		secrets.Secrets = append(secrets.Secrets, SecretRef{Name: fmt.Sprint("A", i)})
	}
	if allocs := testing.AllocsPerRun(1, func() { Overlay(&RunSpec{}, &env.Spec) }); allocs > 20*items {
		t.Errorf("%d variables need %g allocations", items, allocs)
	}
	if secrets.validateRequest() == nil {
		t.Errorf("%d secrets are compared with the variables", items)
	}
}
