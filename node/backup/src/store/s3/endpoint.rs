//! Decides where a bucket is, from the `AWS_*` variables.

use rusty_s3::{Bucket, UrlStyle};

use super::config::Variables;
use crate::error::{RepositoryError, Result};

/// The region that other stores than Amazon's expect.
const REGION: &str = "us-east-1";

/// The beginnings of the regions that are not under `amazonaws.com`, and their domains.
const DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
];

pub(super) fn bucket(name: &str, variables: Variables<'_>) -> Result<Bucket> {
    let invalid = |text: &str| RepositoryError::Configuration(text.to_owned());
    let region = variables("AWS_REGION").or_else(|| variables("AWS_DEFAULT_REGION"));
    let region = region.unwrap_or_else(|| REGION.to_owned());
    if !is_region(&region) {
        return Err(invalid(&format!("AWS_REGION: '{region}' is not a region")));
    }
    let given = variables("AWS_ENDPOINT_URL_S3").or_else(|| variables("AWS_ENDPOINT_URL"));
    let style = variables("AWS_S3_ADDRESSING_STYLE").map(|text| text.to_ascii_lowercase());
    let is_virtual = match style.as_deref() {
        // Amazon's certificates do not cover a bucket with a dot as a host name.
        None | Some("auto") => given.is_none() && !name.contains('.'),
        Some("path") => false,
        Some("virtual") => true,
        Some(other) => {
            let text = format!("AWS_S3_ADDRESSING_STYLE: '{other}' is not path, virtual or auto");
            return Err(invalid(&text));
        }
    };
    let endpoint = given.unwrap_or_else(|| at_amazon("s3", &region));
    let open = |style| {
        Bucket::new(
            endpoint.parse().ok()?,
            style,
            name.to_owned(),
            region.clone(),
        )
        .ok()
    };
    // The text is not quoted: a URL may hold a password.
    let in_path = open(UrlStyle::Path)
        .ok_or_else(|| invalid("AWS_ENDPOINT_URL is not a URL such as https://s3.example:9000"))?;
    if !is_virtual {
        return Ok(in_path);
    }
    open(UrlStyle::VirtualHost).ok_or_else(|| {
        invalid(
            "the bucket and the endpoint do not form a host name; set AWS_S3_ADDRESSING_STYLE=path",
        )
    })
}

/// Whether `text` has the form of a region, and so is safe in a host name and in a shell.
pub(super) fn is_region(text: &str) -> bool {
    let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    !text.is_empty() && text.bytes().all(is_of_name)
}

/// The URL of one of Amazon's services.
pub(super) fn at_amazon(service: &str, region: &str) -> String {
    let found = DOMAINS.iter().find(|(start, _)| region.starts_with(start));
    let domain = found.map_or("amazonaws.com", |(_, domain)| domain);
    format!("https://{service}.{region}.{domain}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty value is a variable that is not set. Nothing is sent.
    fn url(name: &str, region: &str, endpoint: &str, style: &str) -> Result<String> {
        let variables = |variable: &str| {
            let value = match variable {
                "AWS_REGION" => region,
                "AWS_ENDPOINT_URL" => endpoint,
                "AWS_S3_ADDRESSING_STYLE" => style,
                _ => "",
            };
            (!value.is_empty()).then(|| value.to_owned())
        };
        Ok(bucket(name, &variables)?.base_url().to_string())
    }

    #[test]
    fn the_default_endpoint_has_the_domain_of_its_region() {
        for (region, host) in [
            ("", "us-east-1.amazonaws.com"),
            ("us-gov-west-1", "us-gov-west-1.amazonaws.com"),
            ("cn-north-1", "cn-north-1.amazonaws.com.cn"),
            ("eusc-de-east-1", "eusc-de-east-1.amazonaws.eu"),
        ] {
            assert_eq!(
                url("abc", region, "", "").unwrap(),
                format!("https://abc.s3.{host}/")
            );
        }
    }

    #[test]
    fn the_addressing_style_puts_the_bucket_into_the_host_or_the_path() {
        let own = "https://s3.example:9000";
        for (name, endpoint, style, expected) in [
            ("abc", own, "", "https://s3.example:9000/abc/"),
            ("abc", own, "auto", "https://s3.example:9000/abc/"),
            ("abc", own, "Virtual", "https://abc.s3.example:9000/"),
            ("abc", "", "path", "https://s3.us-east-1.amazonaws.com/abc/"),
            ("a.c", "", "", "https://s3.us-east-1.amazonaws.com/a.c/"),
        ] {
            assert_eq!(url(name, "", endpoint, style).unwrap(), expected);
        }
    }

    #[test]
    fn a_wrong_addressing_style_is_refused() {
        for (endpoint, style) in [("", "true"), ("http://127.0.0.1:9000", "virtual")] {
            let text = url("abc", "", endpoint, style).unwrap_err().to_string();
            assert!(text.contains("AWS_S3_ADDRESSING_STYLE"), "{text}");
        }
    }
}
