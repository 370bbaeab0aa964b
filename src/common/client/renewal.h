// For a program that keeps one Client for as long as it runs.
#pragma once

namespace client {

// Clients that are opened from now on use a renewed certificate and key for their next connection,
// provided that these and the CA file are regular files. Each endpoint then has a thread that
// rereads them. Thread-safe.
void FollowRenewedCertificates();

}  // namespace client
