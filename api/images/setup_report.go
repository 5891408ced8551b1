package images

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"

	"berth/model"
	"berth/model/setupcache"
	"berth/runtime/archive"
)

// A setup leaves a report in its container, which says what it did. The setup runs the user's code, so the report is
// untrusted input.

// maxReportBytes limits what a container can make the server hold in memory.
const maxReportBytes = 1 << 20

// reportBuffer is a writer that fails after maxReportBytes.
type reportBuffer struct{ data []byte }

func (b *reportBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > maxReportBytes {
		return 0, errors.New("setup report is too large")
	}
	b.data = append(b.data, p...)
	return len(p), nil
}

// readReport returns the report that a setup left in its container.
func readReport(ctx context.Context, c Container) (*setupcache.Report, error) {
	container, err := c.Open(ctx)
	if err != nil {
		return nil, err
	}

	var packed reportBuffer
	if err := c.Agent.CopyFrom(ctx, container, setupcache.ReportPath, &packed); err != nil {
		return nil, err
	}

	report, err := unpackReport(packed.data)
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "can't read the report of %s: %v", c.Instance.Name, err)
	}
	return report, nil
}

// unpackReport parses an archive whose only file is a report.
func unpackReport(packed []byte) (*setupcache.Report, error) {
	file, err := archive.OpenSingle(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}

	var text reportBuffer
	if _, err := file.WriteTo(&text); err != nil {
		return nil, err
	}

	var report setupcache.Report
	return &report, json.Unmarshal(text.data, &report)
}
