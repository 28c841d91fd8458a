"""The lines of the access log, which HAProxy keeps in its ring `access`."""

LOG_FORMAT = "%Ts.%ms %b %ci %HM %ST %B %Ta %s %HV %[capture.req.hdr(0),json(utf8s)] %{+E}HPO"
