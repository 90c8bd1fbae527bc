//! Compares sizes of volumes. The API server rewrites a quantity, for example `1.5Gi` as `1536Mi`.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

/// Returns the number of bytes, rounded to the nearest one.
pub fn bytes(quantity: &Quantity) -> Option<u64> {
    let text = quantity.0.trim();
    let number = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let power =
        |letter: &str| (1..).zip(["K", "M", "G", "T", "P", "E"]).find(|it| it.1 == letter).map(|it| it.0);
    let unit = match &text[number.len()..] {
        "" => 1.0,
        "m" => 1e-3,
        "k" => 1e3,
        suffix => match suffix.strip_suffix('i') {
            Some(letter) => 1024_f64.powi(power(letter)?),
            None => 1000_f64.powi(power(suffix)?),
        },
    };
    Some((number.parse::<f64>().ok()? * unit).round() as u64)
}

#[cfg(test)]
mod tests {
    use super::{Quantity, bytes};

    #[test]
    fn spellings_of_one_size_are_equal() {
        let parse = |text: &str| bytes(&Quantity(text.to_owned()));
        assert_eq!(parse("10Gi"), Some(10 << 30));
        for (one, other) in [("1.5Gi", "1536Mi"), ("1e9", "1G"), ("2000k", "2M"), ("1.1Gi", "1181116006400m")]
        {
            assert!(parse(one).is_some() && parse(one) == parse(other), "{one} and {other}");
        }
        assert_eq!([parse("10GB"), parse("Gi"), parse("")], [None; 3]);
    }
}
