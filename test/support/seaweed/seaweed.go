// Package seaweed runs a real S3 server for tests: SeaweedFS from conda-forge.
package seaweed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"berth/internal/retry"
	"berth/test/support/conda"
	"berth/test/support/need"
	"berth/test/support/ports"
)

// Credentials for the server.
const (
	AccessKey = "access-of-the-test"
	SecretKey = "secret-of-the-test"
)

const (
	bucket = "lab"

	// identities is a format string for the server's s3.json. Its arguments are the access key and the secret key.
	identities = `{"identities": [{"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": %q, "secretKey": %q}]}]}`
)

// Start starts a server that runs until the test ends or stop is called, and returns the URL of an empty bucket. The
// first call installs SeaweedFS in buildDir.
func Start(t *testing.T, buildDir string) (url string, stop func()) {
	t.Helper()
	need.Programs(t, conda.Program)
	prefix, err := conda.Prefix(t.Context(), buildDir, "seaweedfs=4")
	if err != nil {
		t.Fatal(err)
	}

	address := ports.Reserve(t)
	var log strings.Builder
	cmd := exec.Command(filepath.Join(prefix, "bin/weed"), serverArguments(t, address)...)
	cmd.Dir = t.TempDir()
	cmd.Stdout = &log
	cmd.Stderr = &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	config := fmt.Appendf(nil, identities, AccessKey, SecretKey)
	if err := os.WriteFile(filepath.Join(cmd.Dir, "s3.json"), config, 0o600); err != nil {
		t.Fatal(err)
	}

	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = func() {
		// Errors are expected, because the server is killed and stop can be called twice.
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(stop)

	ready := retry.Poll(t.Context(), 200*time.Millisecond, 3*time.Minute, func() bool {
		err = createBucket(t, address)
		return err == nil
	})
	if !ready {
		stop()
		t.Fatalf("SeaweedFS isn't ready: %v\n%s", err, &log)
	}
	return "http://" + address + "/" + bucket, stop
}

// serverArguments returns the arguments that make weed, the SeaweedFS binary, serve S3 on address. It also reserves
// ports for SeaweedFS's internal services.
func serverArguments(t *testing.T, address string) []string {
	portOf := func(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
	args := []string{
		"-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.peers=none", "-master.telemetry=false", "-master.volumeSizeLimitMB=256",
		"-volume.max=64",
		"-filer.localSocket=filer.sock",
		"-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0", "-s3.port=" + portOf(address),
	}

	portFlags := []string{
		"master.port", "master.port.grpc",
		"volume.port", "volume.port.grpc",
		"filer.port", "filer.port.grpc",
		"s3.port.grpc",
	}
	for _, flag := range portFlags {
		port := portOf(ports.Reserve(t))
		args = append(args, "-"+flag+"="+port)

		// SeaweedFS also creates sockets in /tmp and has no flag to move them, so remove them after the test.
		socket := "/tmp/seaweedfs-" + strings.Replace(flag, ".port.", "-", 1) + "-" + port + ".sock"
		t.Cleanup(func() { os.RemoveAll(socket) })
	}
	return args
}

// createBucket creates the bucket and checks that it can store an object. It fails until the server is ready.
func createBucket(t *testing.T, address string) error {
	client, err := minio.New(address, &minio.Options{
		Creds:      credentials.NewStaticV4(AccessKey, SecretKey, ""),
		MaxRetries: 1,
	})
	if err != nil {
		return err
	}

	_ = client.MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{}) // an earlier attempt may have created it
	_, err = client.PutObject(t.Context(), bucket, "ready", strings.NewReader("x"), 1, minio.PutObjectOptions{})
	if err != nil {
		return err
	}
	return client.RemoveObject(t.Context(), bucket, "ready", minio.RemoveObjectOptions{})
}
