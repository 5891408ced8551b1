package simhost

import "berth/model"

func (h *Host) Disks() model.DiskService { return nil }

func (h *Host) KeptCopies() model.ObjectStore { return nil }
