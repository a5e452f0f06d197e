//go:build !linux

package mosquitto

import "errors"

func mapFile(string) ([]byte, error) { return nil, errors.ErrUnsupported }

func dropPages([]byte) {}
