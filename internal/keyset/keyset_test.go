package keyset_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"berth/internal/keyset"
	"berth/internal/keyset/keysettest"
)

func derive(ids ...string) keyset.Set { return keysettest.New(ids...).DeriveKeys("p") }

func TestOutputNamesItsKey(t *testing.T) {
	before, during, after := derive("k1"), derive("k1", "k2"), derive("k2")
	for name, format := range map[string]struct {
		write func(keyset.Set) string
		read  func(keyset.Set, string) error
	}{
		"sealed": {
			func(s keyset.Set) string { return string(s.Seal(nil, []byte("data"), "c")) },
			func(s keyset.Set, text string) error { _, err := s.Open([]byte(text), "c"); return err },
		},
		"signed": {
			func(s keyset.Set) string { return s.Newest().Sign("data") },
			func(s keyset.Set, text string) error { return s.Verify("data", text) },
		},
	} {
		old, fresh := format.write(before), format.write(during)
		if err := errors.Join(format.read(during, old), format.read(during, fresh), format.read(after, fresh)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := format.read(before, fresh); !errors.Is(err, keyset.UnknownKeyError("k2")) {
			t.Errorf("%s, without the new key: %v", name, err)
		}
		if err := format.read(keysettest.New("k1").DeriveKeys("other"), old); !errors.Is(err, keyset.ErrInvalid) {
			t.Errorf("%s, for another purpose: %v", name, err)
		}
		for i := range len(old) {
			changed := []byte(old)
			changed[i] ^= 3 // also turns k1 into k2
			if format.read(during, string(changed)) == nil || format.read(during, old[:i]) == nil {
				t.Errorf("%s: accepted although changed or truncated at byte %d", name, i)
			}
		}
	}
}

func TestOpenErrors(t *testing.T) {
	keys := derive("k1")
	sealed := keys.Seal(nil, []byte("data"), "c")
	if _, err := keys.Open(sealed, "other"); !errors.Is(err, keyset.ErrInvalid) {
		t.Errorf("another context: %v", err)
	}
	if _, err := keys.Open([]byte("\x01\x02\x1b["), "c"); !errors.Is(err, keyset.ErrInvalid) {
		t.Errorf("a malformed ID: %v", err)
	}
	sealed[0]++
	if _, err := keys.Open(sealed, "c"); err == nil || !strings.Contains(err.Error(), "newer berthd") {
		t.Errorf("a newer format: %v", err)
	}
}

func TestSealInPlace(t *testing.T) {
	keys, want := derive(strings.Repeat("k", 32)), bytes.Repeat([]byte("0123456789"), 20)
	buffer := append(make([]byte, 0, len(want)+keyset.MaxOverhead), want...)
	sealed := keys.Seal(buffer, buffer, "c")
	if got, err := keys.Open(sealed, "c"); err != nil || !bytes.Equal(got, want) || &sealed[0] != &buffer[0] {
		t.Errorf("opened %q, %v; reused the buffer: %t", got, err, &sealed[0] == &buffer[0])
	}
}

// If this fails, stored signatures are invalid. TestBackupFormat in cmd/berthd does the same for Seal.
func TestSignatureFormat(t *testing.T) {
	if got := derive("k1").Newest().Sign("data"); got != "k1_fa1dc84e68d1fb5da7508fd50c3de9657215098d42031e5003d74a4b0b46307f" {
		t.Errorf("the signature is %s", got)
	}
}
