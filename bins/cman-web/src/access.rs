//! Decides who may see the status page.
//!
//! With a password, every request has to carry it. Without one, the page is only for this machine:
//! it must listen on a loopback address, and answers only requests for a loopback host name.

use data_encoding::BASE64;
use hyper::{
    HeaderMap, StatusCode,
    header::{AUTHORIZATION, HOST},
};
use std::net::{IpAddr, SocketAddr};
use subtle::ConstantTimeEq;

/// Attempts are not rate-limited, so a password must be too long to guess over the network.
const PASSWORD_BYTES_MIN: usize = 12;

/// The rule for all requests.
#[derive(Debug)]
pub(crate) struct Access {
    /// Without a password, the page is for programs and people on this machine.
    password: Option<String>,
}

impl Access {
    /// Refuses an address that others can reach if there is no good password.
    pub(crate) fn new(listen: SocketAddr, password: Option<&str>) -> Result<Self, String> {
        let password = password.map(str::trim);
        if password.is_some_and(|password| password.len() < PASSWORD_BYTES_MIN) {
            return Err(format!("the password needs at least {PASSWORD_BYTES_MIN} characters"));
        }
        if password.is_none() && !listen.ip().is_loopback() {
            return Err(format!(
                "other machines can reach {listen}, so the page needs a password there: write one \
                 into a file, and name it with --password-file"
            ));
        }
        Ok(Self { password: password.map(str::to_owned) })
    }

    /// Returns the status of the refusal, if any.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), StatusCode> {
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        match &self.password {
            Some(password) => {
                let given = header(AUTHORIZATION).and_then(password_in).unwrap_or_default();
                let is_same = bool::from(given.as_slice().ct_eq(password.as_bytes()));
                if is_same { Ok(()) } else { Err(StatusCode::UNAUTHORIZED) }
            }
            // Checking the host prevents DNS rebinding: another site could point its own name at
            // the loopback address, and read this page through a browser on this machine.
            None if header(HOST).is_some_and(is_this_machine) => Ok(()),
            None => Err(StatusCode::MISDIRECTED_REQUEST),
        }
    }
}

/// The password of `Basic`, with any user name, or the token of `Bearer`.
fn password_in(authorization: &str) -> Option<Vec<u8>> {
    let (scheme, value) = authorization.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("Bearer") {
        return Some(value.trim().into());
    }
    if !scheme.eq_ignore_ascii_case("Basic") {
        return None;
    }
    let user_and_password = BASE64.decode(value.trim().as_bytes()).ok()?;
    let colon = user_and_password.iter().position(|byte| *byte == b':')?;
    user_and_password.get(colon + 1..).map(<[u8]>::to_vec)
}

fn is_this_machine(host: &str) -> bool {
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    let name =
        host.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(host, |(name, _)| name);
    let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    name.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWORD: &str = "correct horse";

    /// The status with which a request with this one header is refused, or `None` if it is allowed.
    fn refusal_of(access: &Access, header: hyper::header::HeaderName, value: &str) -> Option<u16> {
        let headers = HeaderMap::from_iter([(header, value.parse().unwrap())]);
        access.check(&headers).err().map(|status| status.as_u16())
    }

    #[test]
    fn other_machines_need_a_password() {
        for address in ["0.0.0.0:1", "198.51.100.1:1", "[::]:1", "[2001:db8::1]:1"] {
            let address = address.parse().unwrap();
            let refusal = Access::new(address, None).unwrap_err();
            assert!(refusal.contains("--password-file"), "{refusal}");
            assert!(Access::new(address, Some(" \n")).is_err());
            assert!(Access::new(address, Some("too short\n")).is_err());
            assert!(Access::new(address, Some(PASSWORD)).is_ok());
        }
        assert!(Access::new("[::1]:1".parse().unwrap(), None).is_ok());
    }

    #[test]
    fn only_the_password_opens_the_page() {
        let access =
            Access::new("198.51.100.1:1".parse().unwrap(), Some("correct horse\n")).unwrap();
        let basic = |pair: &str| format!("Basic {}", BASE64.encode(pair.as_bytes()));
        assert_eq!(refusal_of(&access, AUTHORIZATION, &basic("anybody:correct horse")), None);
        assert_eq!(refusal_of(&access, AUTHORIZATION, "bearer correct horse"), None);

        for wrong in ["", "Basic", "Basic !", "Bearer ", "Bearer correct", "Digest correct horse"] {
            assert_eq!(refusal_of(&access, AUTHORIZATION, wrong), Some(401), "{wrong}");
        }
        assert_eq!(refusal_of(&access, AUTHORIZATION, &basic("correct horse")), Some(401));
        assert_eq!(refusal_of(&access, AUTHORIZATION, &basic("x:correct horse ")), Some(401));
        assert_eq!(refusal_of(&access, HOST, "localhost"), Some(401));
    }

    #[test]
    fn without_a_password_only_loopback_host_names_are_served() {
        let access = Access::new("127.0.0.1:1".parse().unwrap(), None).unwrap();
        for local in ["localhost", "LOCALHOST:8405", "127.0.0.1:8405", "[::1]:8405", "[::1]"] {
            assert_eq!(refusal_of(&access, HOST, local), None, "{local}");
        }
        for other in
            ["example.com", "example.com:8405", "localhost.example.com", "198.51.100.1", ""]
        {
            assert_eq!(refusal_of(&access, HOST, other), Some(421), "{other}");
        }
    }
}
