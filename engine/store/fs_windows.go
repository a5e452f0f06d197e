package store

// syncDir does nothing, because directories cannot be synced on Windows.
func syncDir(string) error { return nil }
