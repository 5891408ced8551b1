package acme

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"time"

	acmez "github.com/mholt/acmez/v3/acme"

	"berth/internal/connlimit"
)

const (
	requestTimeout = 10 * time.Second
	maxHeaderBytes = 16 << 10
	cleanUpTimeout = time.Minute
	maxOutputBytes = 500 // how much of a failed DNS command's output to include in the error
)

// challengePath matches the path of an HTTP challenge. The response echoes the token, so the pattern excludes markup.
var challengePath = regexp.MustCompile(`^/\.well-known/acme-challenge/([A-Za-z0-9_-]{1,256})$`)

// Serve answers HTTP challenges on behalf of every server in the cluster until ctx is canceled, and serves nothing
// else. It answers for any token, which is safe because a response is only useful to the holder of the account key.
func (m *Manager) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:        http.HandlerFunc(m.answerChallenge),
		ReadTimeout:    requestTimeout,
		WriteTimeout:   requestTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       slog.NewLogLogger(m.cfg.Log.Handler(), slog.LevelDebug),
	}

	connlimit.Watch(server)
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()

	limiter := connlimit.New(0) // no client authenticates here, so only the limit on anonymous connections applies
	if err := server.Serve(limiter.Listen(l)); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve ACME challenges on %s: %w", l.Addr(), err)
	}
	return nil
}

// answerChallenge responds with the key authorization for the token in the path (RFC 8555, section 8.3).
func (m *Manager) answerChallenge(w http.ResponseWriter, r *http.Request) {
	match := challengePath.FindStringSubmatch(r.URL.Path)
	if match == nil {
		http.Error(w, "This port only serves ACME challenges. Use https:// instead.", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "text/plain")
	_, _ = w.Write([]byte(match[1] + "." + m.thumbprint)) // #nosec G705 -- challengePath allows no markup
}

// dnsCommand is the path of a program that updates TXT records. Its arguments are "present" or "cleanup", the record's
// name with a trailing dot, and its value. For "present", it must not exit until the authority can see the record.
type dnsCommand string

// Present publishes the challenge's TXT record.
func (c dnsCommand) Present(ctx context.Context, challenge acmez.Challenge) error {
	return c.run(ctx, "present", challenge)
}

// CleanUp removes the challenge's TXT record.
func (c dnsCommand) CleanUp(ctx context.Context, challenge acmez.Challenge) error {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	return c.run(ctx, "cleanup", challenge)
}

func (c dnsCommand) run(ctx context.Context, action string, challenge acmez.Challenge) error {
	record := challenge.DNS01TXTRecordName() + "."
	// #nosec G204 -- the operator names it
	cmd := exec.CommandContext(ctx, string(c), action, record, challenge.DNS01KeyAuthorization())
	cmd.WaitDelay = time.Second // the command's children may keep its output open

	output, err := cmd.CombinedOutput()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}

	// Include the end of the output in the error, on a single line.
	if len(output) > maxOutputBytes {
		output = output[len(output)-maxOutputBytes:]
	}
	fields := strings.Fields(string(output))
	return fmt.Errorf("%s %s: %w: %s", c, action, err, strings.Join(fields, " "))
}
