package admin

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// verifyAudit implements "berth admin audit --verify". Audit records form a hash chain, which reveals any changed,
// missing or inserted record. If file names an exported audit log, its records are verified first, followed by the
// cluster's. The same record may appear in both.
func verifyAudit(ctx context.Context, a *cli.App, cl *client.Client, file string) error {
	var chain model.AuditVerifier
	if file != "" {
		if err := eachAuditLine(a.Env, file, chain.Verify); err != nil {
			return err
		}
	}

	records, err := latestAudit(ctx, cl, client.ListOptions{}, "", 0)
	if err != nil {
		return err
	}

	var latestInCluster uint64
	for i := range records {
		if err := chain.Verify(&records[i]); err != nil {
			return err
		}
		latestInCluster = records[i].Number
	}

	// The cluster never deletes its latest record, so the file can't legitimately contain a later one.
	count, latestVerified := chain.Verified()
	if latestVerified > latestInCluster {
		const format = "%s ends at audit record %d, but the cluster's log ends at %d"
		return message.Errorf(format, file, latestVerified, latestInCluster).
			Advise("Records were either added to the file or removed from the cluster's log")
	}

	a.PrintLine("verified %s (through record %d)", words.Count(int64(count), "audit record"), latestVerified)
	return nil
}

// eachAuditLine calls visit for each record in an exported audit log, which has one JSON record per line.
func eachAuditLine(env local.Env, file string, visit func(*model.AuditRecord) error) error {
	f, err := os.Open(env.Path(file)) // #nosec G304 -- the caller names it
	if err != nil {
		return fmt.Errorf("read audit export: %w", err)
	}
	defer f.Close()

	lines := bufio.NewReader(f)
	for number := 1; ; number++ {
		// The last line may lack a newline, so handle what was read before looking at readErr.
		line, readErr := lines.ReadBytes('\n')
		record, err := parseAuditLine(line)
		if err != nil {
			return fmt.Errorf("%s:%d: %w", file, number, err)
		}
		if record != nil {
			if err := visit(record); err != nil {
				return fmt.Errorf("%s:%d: %w", file, number, err)
			}
		}

		if readErr == io.EOF {
			return nil
		}
		if readErr != nil {
			return fmt.Errorf("read audit export: %w", readErr)
		}
	}
}

// parseAuditLine parses a line of an exported audit log. It returns a nil record for a line that a crash left
// incomplete. Such a line is safe to skip, because the export writes that record again.
func parseAuditLine(line []byte) (*model.AuditRecord, error) {
	line = bytes.Trim(line, "\x00\r\n") // a file system can leave zeros after a power failure

	// Decode the raw fields, both to detect a truncated line and for the comparison at the end. Other syntax errors are
	// ignored here, because Unmarshal reports them next.
	var fields map[string]any
	err := json.NewDecoder(bytes.NewReader(line)).Decode(&fields)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, nil
	}

	record := &model.AuditRecord{}
	if err := json.Unmarshal(line, record); err != nil {
		return nil, fmt.Errorf("invalid audit record: %w", err)
	}

	// Unmarshal ignores unknown fields and matches names case-insensitively. A tampered line could therefore pass the
	// hash check, yet show different values to other programs that read the file. To rule that out, check that every
	// raw field survives a round trip through the record.
	encoded, err := json.Marshal(record)
	if err != nil {
		return nil, fmt.Errorf("audit record %d: %w", record.Number, err)
	}
	var roundTripped map[string]any
	if err := json.Unmarshal(encoded, &roundTripped); err != nil {
		return nil, fmt.Errorf("audit record %d: %w", record.Number, err)
	}

	for name, value := range fields {
		if !reflect.DeepEqual(value, roundTripped[name]) {
			return nil, fmt.Errorf("audit record %d was modified: unexpected field or value %.40q", record.Number, name)
		}
	}
	return record, nil
}
