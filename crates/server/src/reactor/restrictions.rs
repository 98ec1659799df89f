//! Finds out why io_uring has failed. An error number alone has several possible causes.

use std::{fs, io};

use rustix::process::{Resource, getrlimit};

/// The settings that can keep this thread from using io_uring.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Restrictions {
    /// The sysctl `kernel.io_uring_disabled`: 1 reserves io_uring for a group, and 2 disables it.
    io_uring_disabled: u8,
    has_seccomp_filter: bool,
    /// `None` if it is unlimited.
    locked_limit_bytes: Option<u64>,
}

impl Restrictions {
    /// Reads the settings. One that cannot be read counts as no restriction.
    pub(super) fn read() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let sysctl = read("/proc/sys/kernel/io_uring_disabled");
        Self {
            io_uring_disabled: sysctl.trim().parse().unwrap_or(0),
            has_seccomp_filter: read("/proc/thread-self/status").contains("\nSeccomp:\t2\n"),
            locked_limit_bytes: getrlimit(Resource::Memlock).current,
        }
    }

    /// Adds its cause to an error from the creation of a ring. Keeps the kind of the error.
    pub(super) fn explain(self, error: io::Error) -> io::Error {
        match error.raw_os_error().and_then(|errno| self.cause(errno)) {
            Some(cause) => io::Error::new(error.kind(), format!("{cause}: {error}")),
            None => error,
        }
    }

    fn cause(self, errno: i32) -> Option<String> {
        let cause = match (errno, self.io_uring_disabled, self.has_seccomp_filter) {
            (libc::EPERM, 2, _) => "the sysctl kernel.io_uring_disabled = 2 turns io_uring off",
            (libc::EPERM, 1, false) => {
                "the sysctl kernel.io_uring_disabled = 1 reserves io_uring for kernel.io_uring_group"
            }
            (libc::EPERM, 1, true) => {
                "the sysctl kernel.io_uring_disabled = 1 or a seccomp filter refuses io_uring"
            }
            (libc::EPERM, _, true) => {
                "a seccomp filter refuses io_uring, as Docker's default profile does"
            }
            (libc::EPERM | libc::EACCES, ..) => "a security policy refuses io_uring",
            (libc::ENOSYS, _, true) => "a seccomp filter hides io_uring, or the kernel has none",
            (libc::ENOSYS, _, false) => "the kernel has no io_uring",
            (libc::EINVAL, ..) => "the kernel lacks features that io_uring has in Linux 6.1",
            (libc::ENOMEM, ..) => {
                let limit_kib = self.locked_limit_bytes? / 1024;
                return Some(format!(
                    "the rings of this user need more than {limit_kib} KiB of locked memory \
                     (ulimit -l)"
                ));
            }
            _ => return None,
        };
        Some(cause.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restriction_in_force_is_blamed() {
        let none = Restrictions::default();
        let filter = Restrictions { has_seccomp_filter: true, ..none };
        let low_limit = Restrictions { locked_limit_bytes: Some(65_536), ..filter };
        for (restrictions, errno, expected) in [
            (none, libc::EPERM, &[][..]),
            (none, libc::ENOSYS, &[]),
            (filter, libc::ENOMEM, &[]),
            (low_limit, libc::EMFILE, &[]),
            (low_limit, libc::EPERM, &["seccomp"]),
            (low_limit, libc::ENOMEM, &["64 KiB"]),
            (low_limit, libc::EINVAL, &["Linux 6.1"]),
            (Restrictions { io_uring_disabled: 2, ..filter }, libc::EPERM, &["sysctl"]),
            (Restrictions { io_uring_disabled: 1, ..none }, libc::EPERM, &["sysctl"]),
            (Restrictions { io_uring_disabled: 1, ..filter }, libc::EPERM, &["sysctl", "seccomp"]),
        ] {
            let text = restrictions.explain(io::Error::from_raw_os_error(errno)).to_string();
            let mut blamed = vec!["sysctl", "seccomp", "64 KiB", "Linux 6.1"];
            blamed.retain(|cause| text.contains(cause));
            assert_eq!(blamed, expected, "{text}");
        }
    }
}
