package workload

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/model"
)

// settingByReason maps each reason for running out of a resource to the berth.yaml setting that raises the limit.
var settingByReason = map[string]string{
	model.ReasonOOM:         "memory",
	model.ReasonChildOOM:    "memory",
	model.ReasonShmFull:     "memory", // /dev/shm gets half of it
	model.ReasonPidsLimit:   "cpus",   // the limit on processes grows with them
	model.ReasonStorageFull: "storage",
	model.ReasonMaxDuration: "max-duration",
}

// explainSetupFailure returns the error for a job that ran berth.yaml's setup, but ended without saving an image.
// whatFailed begins the message, as in "can't start nb". cause is the error from waitForJob, and may be nil.
func explainSetupFailure(
	ctx context.Context, cl *client.Client, job *model.Instance, whatFailed string, cause error,
) error {
	if job.Reason == model.ReasonSaveFailed {
		return message.Errorf("%s: setup %s", whatFailed, job.Message).
			Advise("To retry only the save: `berth start %s`", job.Name)
	}

	detail := stateText(job)
	if exit, ok := errors.AsType[*cli.ProcessExitError](cause); ok {
		detail = fmt.Sprintf("exit code %d", exit.Code)
	} else if cause != nil {
		detail = cli.ErrorText(cause)
	}
	failure := message.Errorf("%s: setup failed (%s)", whatFailed, detail)

	// Suggest more resources only if the job ran out of one. Otherwise its output says what's wrong.
	reason := job.Reason
	if reason == model.ReasonExited {
		log := lastSetupLines(ctx, cl, job)

		// pip and uv delete their downloads when they fail, so the node may never see the volume full.
		if strings.Contains(log, "No space left on device") {
			reason = model.ReasonStorageFull
		} else if advice := adviceForDownload(log); advice != "" {
			failure = failure.Advise("%s", advice)
		}
	}
	if setting, ok := settingByReason[reason]; ok {
		failure = failure.Advise("To raise the limit, set %s under setup in %s", setting, berthFileName)
	}
	return failure.Advise("To see the logs: `berth logs %s`", job.Name)
}

// lastSetupLines returns the end of a job's log.
func lastSetupLines(ctx context.Context, cl *client.Client, job *model.Instance) string {
	const lastLines = 30
	var log strings.Builder
	_ = cl.Logs(ctx, job.ID, client.LogOptions{Tail: new(lastLines)}, &log) // without a log, there's just no advice
	return log.String()
}

// These match what pip, uv, conda, apt, git and curl print when they can't download.
var (
	untrustedCertificate = regexp.MustCompile(
		`(?i)certificate.verif\w+.failed|UnknownIssuer|SSL certificate problem|certificate issuer is unknown`)
	noConnection = regexp.MustCompile(`(?i)failure (in name resolution|resolving)|could(n't| not) resolve|dns error|` +
		`name or service not known|network is unreachable|ConnectTimeoutError|tcp connect error|ProxyError|` +
		`(failed to|could not) connect to|failed to establish a new connection|tunnel (error|failed)|` +
		`HTTP 000 CONNECTION FAILED`)
)

// adviceForDownload returns advice if a setup's log shows a failed download, and "" otherwise.
func adviceForDownload(log string) string {
	switch {
	case untrustedCertificate.MatchString(log):
		return "If your network has its own certificate authority, an admin can set SSL_CERT_FILE under [env] in " +
			"the node's berthd.toml"
	case noConnection.MatchString(log):
		return "If the node is behind a web proxy, an admin can set HTTPS_PROXY under [env] in its berthd.toml"
	}
	return ""
}
