package secretscan

import (
	"archive/tar"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"berth/test/support/tier"
)

func scan(t testing.TB, value string, content io.Reader) []Finding {
	s := NewScanner(NewSearch(map[string][]string{"TOKEN": {value}}))
	if err := s.Scan(t.Context(), "file", content); err != nil {
		t.Fatal(err)
	}
	return s.Findings()
}

func TestEncodings(t *testing.T) {
	tier.Invariant(t)
	const value, token = `p@ss/w0rd?~>"& x`, "glpat-aB3dE5gH7jK9mN1pQ2sT"
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	key := "-----BEGIN KEY-----\n" + strings.Repeat("A", 70) + "\n" + encode(fmt.Sprintf("%d", []byte(token))) + "\n-----END KEY-----"
	for _, c := range []struct {
		value, content string
		found          bool
	}{
		{value + "\n", value, true},
		{value, "https://u:p%40ss%2Fw0rd%3F~%3E%22%26%20x@host", true},
		{value, "?p=p%40ss%2Fw0rd%3F~%3E%22%26+x", true},
		{value, `{"p": "p@ss/w0rd?~>\"& x"}`, true},
		{value, encode("a:" + value), true},
		{value, encode("ab:" + value + "\n"), true},
		{value, base64.URLEncoding.EncodeToString([]byte("abc:" + value + "xy")), true},
		{value, value[1:] + value[:len(value)-1], false},
		{"https://anna:" + token + "@pypi.example/simple", "password " + token, true},
		{"https://anna:" + token + "@pypi.example/simple", "https://pypi.example/simple", false},
		{key, strings.ReplaceAll(key, "\n", `\n`), true},
		{key, key[:91], false},
		{"hunter22", "hunter22", true},
		{"hunter2", "hunter2", false},
		{"production", "production", false},
		{"supersecret", "supersecret", true},
		{"xxxxxxxxxxxx", "xxxxxxxxxxxx", false},
	} {
		if found := scan(t, c.value, iotest.OneByteReader(strings.NewReader(c.content))); (len(found) == 1) != c.found {
			t.Errorf("%q in %q: %v", c.value, c.content, found)
		}
	}
}

func TestValueAtTheEndOfTheBuffer(t *testing.T) {
	value := strings.Repeat("s3cr3t-", 13) + "value"
	for before := bufferSize - 1; before <= bufferSize+maxBytes; before += 7 {
		if len(scan(t, value, strings.NewReader(strings.Repeat(" ", before)+value))) != 1 {
			t.Errorf("not found after %d bytes", before)
		}
	}
}

func TestNothingShowsTheValue(t *testing.T) {
	tier.Invariant(t)
	const value = "s3cr3t-value"
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	_ = w.WriteHeader(&tar.Header{Name: "cache/" + value})
	_ = w.WriteHeader(&tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: value})
	search := NewSearch(map[string][]string{"TOKEN": {value}})
	s := NewScanner(search)
	if err := s.ScanTar(t.Context(), &archive); err != nil || fmt.Sprint(s.Findings()) != "[{TOKEN a file whose name contains a secret false} {TOKEN /link false}]" {
		t.Errorf("%v, %v", s.Findings(), err)
	}
	if sent, _ := json.Marshal(search); len(scan(t, value, bytes.NewReader(sent))) > 0 {
		t.Errorf("a node gets the value: %s", sent)
	}
}

func BenchmarkScan(b *testing.B) {
	text := strings.Repeat("import os, sys # some text\n", 1<<20)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		scan(b, "s3cr3t-value", strings.NewReader(text))
	}
}
