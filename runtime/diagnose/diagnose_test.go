package diagnose

import (
	"debug/elf"
	"encoding/binary"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestExplain(t *testing.T) {
	program, err := os.ReadFile("/bin/true")
	if err != nil {
		t.Fatal(err)
	}
	foreign := []byte(string(program))
	binary.LittleEndian.PutUint16(foreign[18:], uint16(elf.EM_PPC64))
	t.Chdir(t.TempDir())
	if err := os.Mkdir("sub", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{
		"good.sh": "#!/bin/sh\nexit 1\n", "crlf.sh": "#!/bin/sh\r\ntrue\r\n", "sub/in.sh": "#!/bin/sh\ntrue\r\n", "it's.sh": "#!/bin/sh\r\n",
		"crlf.py": "#!/usr/bin/env python3\r\n", "body.py": "#!/bin/cat\nprint()\r\n", "plain.sh": "true\n", "no-x.sh": "#!/bin/sh\n",
		"env.py": "#!/usr/bin/env python0\n", "path.py": "#!/opt/python0 -u\n", "mac": "\xcf\xfa\xed\xfe\x00", "foreign": string(foreign),
		"musl": strings.Replace(string(program), "/ld-linux", "/no-linux", 1),
	} {
		mode := os.FileMode(0o700)
		if name == "no-x.sh" {
			mode = 0o600
		}
		if err := os.WriteFile(name, []byte(content), mode); err != nil {
			t.Fatal(err)
		}
	}
	line := func(text string) []string { return []string{"/entry", "/.berth/helper", "sh", "-ec", text} }
	for _, test := range []struct {
		command []string
		code    int
		want    string // a part of the sentence; empty: no sentence
	}{
		{[]string{"./good.sh"}, 127, ""},
		{[]string{"./missing"}, 127, ""},
		{[]string{"/bin/true"}, 126, ""},
		{[]string{"./crlf.sh"}, 126, "crlf.sh has Windows (CRLF) line endings"},
		{[]string{"/entry", "./crlf.sh"}, 127, "Windows (CRLF) line endings"},
		{[]string{"bash", "-x", "crlf.sh"}, 0, "Windows (CRLF) line endings"},
		{[]string{"./crlf.py"}, 127, "Windows (CRLF) line endings"},
		{[]string{"python3", "./crlf.py"}, 1, ""},
		{[]string{"./body.py"}, 1, ""},
		{line(`source venv/bin/activate && cd sub && A=1 exec "./in.sh" 3`), 2, "sub/in.sh has Windows (CRLF) line endings"},
		{line(". ./crlf.sh; true"), 0, "Windows (CRLF) line endings"},
		{line("cat crlf.sh; false"), 1, ""},
		{[]string{"python3", "./no-x.sh"}, 255, ""},
		{line(`python3 -c 'open("sub/in.sh")'`), 1, ""},
		{line(`python3 -c "print(\"a\"); open('sub/in.sh')"`), 1, ""},
		{line("python3 train.py \\\n  sub/in.sh"), 1, ""},
		{line("python3 - <<END\nopen('sub/in.sh')\nEND"), 1, ""},
		{line(`"./it's.sh"`), 127, "Windows (CRLF) line endings"},
		{line(`bash -c 'cd sub; ./in.sh'`), 127, "sub/in.sh has Windows (CRLF) line endings"},
		{line("./no-x.sh"), 126, "chmod +x no-x.sh"},
		{line("./no-x.sh || true"), 0, ""},
		{line("sh no-x.sh"), 1, ""},
		{[]string{"good.sh"}, 127, "Use ./good.sh"},
		{[]string{"./plain.sh"}, 126, "doesn't start with a shebang"},
		{line("./plain.sh"), 1, ""},
		{[]string{"./env.py"}, 127, "interpreter python0, which isn't in the image"},
		{[]string{"./path.py"}, 126, "interpreter /opt/python0,"},
		{[]string{"./mac"}, 126, "isn't a Linux executable"},
		{[]string{"./foreign"}, 126, "built for ppc64le"},
		{[]string{"./musl"}, 126, "loader /lib"},
	} {
		if got := Explain(test.command, test.code); !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%q with exit code %d: %q, want %q", test.command, test.code, got, test.want)
		}
	}
	_, advice, _ := strings.Cut(Explain([]string{"./it's.sh"}, 126), "To convert it: ")
	if output, err := exec.Command("sh", "-c", advice).CombinedOutput(); err != nil || advice == "" || Explain([]string{"./it's.sh"}, 126) != "" {
		t.Errorf("the advice %q doesn't help: %s, %v", advice, output, err)
	}
}
