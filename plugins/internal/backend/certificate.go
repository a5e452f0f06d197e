package backend

import (
	"fmt"
	"strings"
)

// CertificateAdvice tells an operator what to do about a server's certificate that cannot be verified.
type CertificateAdvice string

// AdviceFor returns the advice for the keys of [TLSKeys].
func AdviceFor(prefix string) CertificateAdvice {
	return CertificateAdvice(fmt.Sprintf("set %s.cacertfile to its CA, or %[1]s.verify = verify_none to skip the check", prefix))
}

// AddTo adds the advice to an error about the server's certificate, and returns any other error unchanged.
func (a CertificateAdvice) AddTo(err error) error {
	if err == nil {
		return nil
	}
	// Some drivers pass on only the text of a tls.CertificateVerificationError.
	_, cause, found := strings.Cut(err.Error(), "tls: failed to verify certificate: ")
	if strings.Contains(err.Error(), "tls: either ServerName or InsecureSkipVerify") {
		cause, found = "a Unix socket has no host name", true
	}
	if !found {
		return err
	}
	// The cause comes last, because alerts shorten long errors.
	return certificateError{err, fmt.Sprintf("cannot verify the server's certificate (%s): %s", a, cause)}
}

type certificateError struct {
	error
	text string
}

func (e certificateError) Error() string { return e.text }
func (e certificateError) Unwrap() error { return e.error }
