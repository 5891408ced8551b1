package model

import (
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

var dnsLabel = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

// TestLabels checks that ValidateLabel accepts DNS labels up to the maximum length only, and
// that Slugify returns a DNS label or nothing.
func TestLabels(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.OneOf(rapid.String(), rapid.StringMatching(`[a-z0-9-]{0,70}`), rapid.StringMatching(`[A-Za-z !_.é-]{0,80}`)).Draw(t, "text")
		want := dnsLabel.MatchString(text) && len(text) <= MaxInstanceName
		if err := ValidateLabel("name", text, MaxInstanceName); (err == nil) != want {
			t.Errorf("ValidateLabel(%q) = %v", text, err)
		} else if err != nil && (CodeOf(err) != CodeInvalid || !strings.HasPrefix(err.Error(), "invalid: name: ")) {
			t.Errorf("ValidateLabel(%q) says %q, without the field", text, err)
		}
		slug := Slugify(text)
		if slug != "" && ValidateLabel("slug", slug, MaxSlug) != nil {
			t.Errorf("Slugify(%q) = %q, which isn't a label", text, slug)
		}
		if slug == "" && strings.ContainsAny(strings.ToLower(text), "abcdefghijklmnopqrstuvwxyz0123456789") {
			t.Errorf("Slugify(%q) is empty", text)
		}
		if Slugify(slug) != slug || strings.Contains(slug, "--") {
			t.Errorf("Slugify(%q) = %q isn't final", text, slug)
		}
	})
}

func TestSlugify(t *testing.T) {
	for name, want := range map[string]string{
		"Team A": "team-a", "  a  b!!": "a-b", "日本": "", "Größe 7": "gr-e-7", "--x--": "x",
		strings.Repeat("a", 62) + " b": strings.Repeat("a", 62), strings.Repeat("b", 70): strings.Repeat("b", 63),
	} {
		if got := Slugify(name); got != want {
			t.Errorf("Slugify(%q) = %q, want %q", name, got, want)
		}
	}
}

func TestShellWord(t *testing.T) {
	for name, want := range map[string]string{
		"A100-SXM4-80GB": "A100-SXM4-80GB", "größe_2": "größe_2", "RTX 4090": "'RTX 4090'", "": "''", "--yes": "'--yes'",
		"$(reboot)": "'$(reboot)'", "a'b": `'a'\''b'`, "a\nb": "'a\nb'", "a;b": "'a;b'", "x --yes": "'x --yes'",
	} {
		if got := ShellWord(name); got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
	}
	for name, want := range map[string]bool{"Speech model": true, "demo:latest": true, "x --yes": false, "`id`": false, "a  b": false, " a": false, "~": false} {
		if IsPlain(name) != want {
			t.Errorf("IsPlain(%q) isn't %v", name, want)
		}
	}
}

// TestNamesLikeIDs checks that no name can be taken for the id of an object.
func TestNamesLikeIDs(t *testing.T) {
	const id = "01980000-0000-7000-800d-000000000007"
	for _, err := range []error{
		ValidateLabel("name", id, MaxInstanceName), (&Project{Title: id, Status: ProjectActive}).Validate(),
		(&Project{Title: strings.ToUpper("abcdef00" + id[8:]), Status: ProjectActive}).Validate(),
	} {
		if err == nil || !strings.Contains(err.Error(), "looks like an ID") {
			t.Errorf("a name like an id: %v", err)
		}
	}
	for _, name := range []string{id + "0", id[1:], "x" + id[1:], strings.ReplaceAll(id, "-", "")} {
		if err := ValidateLabel("name", name, MaxInstanceName); err != nil {
			t.Error(err)
		}
	}
	if slug := Slugify(id); slug != "" {
		t.Errorf("the slug of a name like an id is %q", slug)
	}
}
