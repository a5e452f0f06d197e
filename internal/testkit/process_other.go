//go:build !unix

package testkit

import (
	"errors"
	"os"
)

func lock(*os.File) error { return errors.ErrUnsupported }
