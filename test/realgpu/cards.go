package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
)

// card is a GPU as nvidia-smi lists it. The test asks nvidia-smi, so that its safety doesn't depend on the code it tests.
type card struct{ index, uuid, model string }

// query returns the rows of an nvidia-smi query.
func (s *suite) query(ctx context.Context, kind string, fields ...string) (rows [][]string, err error) {
	out, err := s.command(ctx, "nvidia-smi", "--query-"+kind+"="+strings.Join(fields, ","), "--format=csv,noheader,nounits")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(out) {
		row := strings.SplitN(strings.TrimSpace(line), ", ", len(fields))
		if len(row) != len(fields) {
			return nil, fmt.Errorf("unexpected output from nvidia-smi: %s", line)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// chooseGPUs leaves out the GPUs that somebody else uses, or that an installed berth could hand out at any moment.
func (s *suite) chooseGPUs(ctx context.Context) (string, error) {
	err := s.createHost(ctx)
	s.report.versions, _, _ = s.execute(ctx, "sh", "-c", versionsScript, s.program("berthd"))
	if err != nil {
		return "", err
	}
	if conn, err := new(net.Dialer).DialContext(ctx, "unix", s.installedSocket); err == nil {
		_ = conn.Close()
		if len(s.chosen) == 0 {
			return "", errors.New("berthd is running on this machine and could start work on any GPU\n" +
				"Drain a GPU with berth admin device drain, then name it: make gpu-test GPUS=0")
		}
	}
	rows, err := s.query(ctx, "gpu", "index", "uuid", "name")
	if err != nil {
		return "", fmt.Errorf("can't list GPUs: the test needs an NVIDIA GPU, its driver and nvidia-smi\n%w", err)
	}
	users, err := s.query(ctx, "compute-apps", "gpu_uuid", "pid")
	if err != nil {
		return "", err
	}
	var details string
	s.cards, details, err = selectCards(rows, users, s.chosen)
	return details, err
}

// selectCards takes rows of index, UUID and model, and of UUID and PID.
func selectCards(rows, users [][]string, chosen []string) (cards []card, details string, err error) {
	for _, name := range chosen {
		if !slices.ContainsFunc(rows, func(row []string) bool { return slices.Contains(row[:2], name) }) {
			return nil, "", fmt.Errorf("GPU %s not found\nTo list the GPUs: nvidia-smi -L", name)
		}
	}
	for _, row := range rows {
		c := card{row[0], row[1], row[2]}
		details += fmt.Sprintf("GPU %s: %s", c.index, c.model)
		user := slices.IndexFunc(users, func(user []string) bool { return user[0] == c.uuid })
		switch isChosen := slices.Contains(chosen, c.index) || slices.Contains(chosen, c.uuid); {
		case len(chosen) > 0 && !isChosen:
			details += " (left alone: not in GPUS)"
		case user >= 0 && !isChosen:
			details += fmt.Sprintf(" (left alone: in use by process %s)", users[user][1])
		default:
			cards = append(cards, c)
		}
		details += "\n"
	}
	if len(cards) == 0 {
		return nil, "", fmt.Errorf("no unused GPUs\n%sIf only your desktop uses a GPU, you can name it: make gpu-test GPUS=0", details)
	}
	return cards, details, nil
}
