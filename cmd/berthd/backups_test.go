package main

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"

	"berth/backupstore"
	"berth/cluster/keyring"
	"berth/internal/chunks"
	"berth/model"
)

func valueOf[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// storeCopy changes to a directory with "secret.key" and "store", and returns the image of backup c1 in that store.
func storeCopy(t *testing.T) (image []byte) {
	t.Chdir(t.TempDir())
	image = make([]byte, 4*chunks.Size)
	data := image[chunks.Size : 2*chunks.Size]
	copy(data, "thesis")
	valueOf(backupstore.OpenVolume(backupstore.NewDir("store"), valueOf(keyring.Open("secret.key")), "v1").Save(t.Context(), backupstore.SaveRequest{
		ID: "c1", Description: backupstore.Description{Workspace: "lab", Owner: "anna", Instance: "nb", SizeMiB: 4}, MaxStoredMiB: 1,
		Send: func(_ context.Context, _ io.Reader, stream io.Writer) error {
			w, err := chunks.NewWriter(stream, &chunks.List{}, 4)
			return errors.Join(err, w.Put(1, chunks.SumOf(data), data), w.Finish())
		},
	}))
	return image
}

func runBackups(t *testing.T, line string, wantCode int, wantText string) {
	t.Helper()
	var out strings.Builder
	if !strings.Contains(line, "--key-file") {
		line = "--key-file secret.key " + line
	}
	code := run(t.Context(), strings.Fields("backups "+line), &out, &out)
	if code != wantCode || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), wantText) {
		t.Errorf("%s: code %d, want %d and %q:\n%s", line, code, wantCode, wantText, &out)
	}
}

func findObject(pattern string) string { return valueOf(fs.Glob(os.DirFS("store"), pattern))[0] }

func TestExtractBackup(t *testing.T) {
	image := storeCopy(t)
	runBackups(t, "ls store", 0, "lab nb anna 1 MiB")
	runBackups(t, "extract store c1 nb.img", 0, "instance nb")
	runBackups(t, "extract store c1 nb.img", 1, "file exists")
	if used := 512 * valueOf(os.Stat("nb.img")).Sys().(*syscall.Stat_t).Blocks; !bytes.Equal(valueOf(os.ReadFile("nb.img")), image) || used >= 3*chunks.Size {
		t.Errorf("the image differs, or occupies too much: %d bytes", used)
	}

	valueOf(keyring.Open("other.key"))
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	runBackups(t, "extract store c1 bad --key-file other.key", 1, "other.key belongs to another cluster")
	runBackups(t, "ls store --key-file other.key", 1, fmt.Sprintf("key %q isn't in", valueOf(keyring.Open("secret.key")).DeriveKeys("").Newest().ID))
	runBackups(t, "ls store --key-file bad", 1, "Use --key-file")
	runBackups(t, "ls bad", 1, "no such file")
	runBackups(t, "ls https://s3.example.com/lab", 1, "Set AWS_ACCESS_KEY_ID")
	runBackups(t, "extract store c2 bad", 1, "not found or unreadable")
	chunk := "store/" + findObject("volumes/v1/chunks/c1/*")
	os.Truncate(chunk, 40)
	runBackups(t, "extract store c1 bad", 1, "was modified")
	os.Remove(chunk)
	runBackups(t, "extract store c1 bad", 1, "is missing")
	if _, err := os.Stat("bad"); err == nil {
		t.Error("a failed command has left a file")
	}
}

func TestExtractOutput(t *testing.T) {
	t.Chdir(t.TempDir())
	valueOf(backupstore.OpenOutputs(backupstore.NewDir("store"), valueOf(keyring.Open("secret.key"))).Save(t.Context(), backupstore.OutputRequest{
		ID: "c2", OutputDescription: backupstore.OutputDescription{Kind: model.SubjectLog, Workspace: "lab", Owner: "anna", Name: "train"},
		Send: func(w io.Writer) error { _, err := io.WriteString(w, "loss"); return err },
	}))
	runBackups(t, "ls store", 0, "lab train anna 4 B of log")
	runBackups(t, "extract store c2 train.log", 0, "log of job train")
	if got := string(valueOf(os.ReadFile("train.log"))); got != "loss" {
		t.Errorf("the log is %q", got)
	}
}

func TestExtractSnapshot(t *testing.T) {
	storeCopy(t)
	store, keys := backupstore.NewDir("store"), valueOf(keyring.Open("secret.key"))
	save := func(cluster string, index uint64) {
		valueOf(backupstore.OpenSnapshots(store, keys).Save(t.Context(), &model.Cluster{ID: cluster}, "", model.SnapshotHeader{Cluster: cluster, Index: index},
			func(w io.Writer) error { _, err := fmt.Fprint(w, cluster, index); return err }))
	}
	runBackups(t, "snapshot store newest", 1, "no snapshots found")
	save("lab", 9)
	save("lab", 10)
	runBackups(t, "snapshot store newest", 0, "snapshot restore newest")
	first := valueOf(backupstore.FindSnapshots(t.Context(), store, keys)).Items[0].ID
	save("empty", 11)
	runBackups(t, "ls store", 0, first)
	runBackups(t, "snapshot store chosen", 1, "multiple clusters")
	runBackups(t, "snapshot store chosen --snapshot x", 1, `snapshot "x" not found`)
	runBackups(t, "snapshot store chosen --snapshot "+first, 0, "")
	if got := fmt.Sprintf("%s %s", valueOf(os.ReadFile("newest")), valueOf(os.ReadFile("chosen"))); got != "lab10 lab9" {
		t.Errorf("the files have %s", got)
	}
}

// TestBackupFormat reads a backup as docs/reference/backup-format.md says, without code of berth. If it fails, old backups are unreadable.
func TestBackupFormat(t *testing.T) {
	want := storeCopy(t)
	var secret struct {
		Keys []struct {
			ID  string
			Key []byte
		}
	}
	json.Unmarshal(valueOf(os.ReadFile("secret.key")), &secret)
	secrets := map[string][]byte{}
	for _, k := range secret.Keys {
		secrets[k.ID] = k.Key
	}
	keyFor := func(id, use string) []byte {
		return valueOf(hkdf.Key(sha256.New, secrets[id], nil, "berth storage: "+use+" of volumes/v1", 32))
	}
	read := func(name string) []byte {
		object := valueOf(os.ReadFile("store/" + name))
		if object[0] != 1 {
			t.Fatalf("%s has encryption format %d", name, object[0])
		}
		header, rest := string(object[:2+object[1]]), object[2+object[1]:]
		aead := valueOf(cipher.NewGCM(valueOf(aes.NewCipher(keyFor(header[2:], "objects")))))
		return valueOf(valueOf(zstd.NewReader(nil)).DecodeAll(valueOf(aead.Open(nil, rest[:12], rest[12:], []byte(header+name))), nil))
	}
	var head struct {
		KeyID   string `json:"key_id"`
		SizeMiB int    `json:"size_mib"`
		Parts   []string
	}
	json.Unmarshal(read(findObject("volumes/v1/lists/c1/head-*")), &head)
	image := make([]byte, head.SizeMiB<<20)
	for line := range strings.Lines(string(read("volumes/v1/lists/c1/" + head.Parts[0]))) {
		index, sum, storedBy, mac := 0, []byte{}, "", hmac.New(sha256.New, keyFor(head.KeyID, "names"))
		fmt.Sscanf(line, "%d %x %s", &index, &sum, &storedBy)
		mac.Write(sum)
		copy(image[index<<20:], read(fmt.Sprintf("volumes/v1/chunks/%s/%x", storedBy, mac.Sum(nil)[:16])))
	}
	if !bytes.Equal(image, want) {
		t.Error("the image differs")
	}
}
