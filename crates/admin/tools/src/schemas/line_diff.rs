//! Compares two texts by line, through their longest common subsequence.

/// The unchanged lines around each change.
const CONTEXT_LINES: usize = 3;
/// The largest table of common lengths, which takes 64 MB. Beyond it, all between the first and last change is replaced.
const CELLS_MAX: usize = 16_000_000;

/// Returns the hunks of a unified diff. They are empty if the texts are equal.
pub fn unified(old: &str, new: &str) -> Vec<String> {
    let edits = edits(&Vec::from_iter(old.lines()), &Vec::from_iter(new.lines()));
    let is_shown = |at: usize| {
        let mut nearby =
            edits[at.saturating_sub(CONTEXT_LINES)..].iter().take(at.min(CONTEXT_LINES) + 1 + CONTEXT_LINES);
        nearby.any(|(sign, _)| *sign != ' ')
    };
    let (mut lines, mut starts) = (Vec::new(), [1, 1]);
    for run in Vec::from_iter(0..edits.len()).chunk_by(|one, next| is_shown(*one) == is_shown(*next)) {
        let counts = ['+', '-'].map(|absent| run.iter().filter(|at| edits[**at].0 != absent).count());
        if is_shown(run[0]) {
            lines.push(format!("@@ -{},{} +{},{} @@", starts[0], counts[0], starts[1], counts[1]));
            lines.extend(run.iter().map(|at| format!("{}{}", edits[*at].0, edits[*at].1)));
        }
        starts = [starts[0] + counts[0], starts[1] + counts[1]];
    }
    lines
}

/// Returns all lines, each with its sign: a space, `-` or `+`.
fn edits<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<(char, &'a str)> {
    let prefix = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let suffix = old[prefix..]
        .iter()
        .rev()
        .zip(new[prefix..].iter().rev())
        .take_while(|(old, new)| old == new)
        .count();
    let (removed, added) = (&old[prefix..old.len() - suffix], &new[prefix..new.len() - suffix]);
    let signed = |sign, lines: &[&'a str]| Vec::from_iter(lines.iter().map(|line| (sign, *line)));
    let (mut edits, width) = (signed(' ', &old[..prefix]), added.len() + 1);
    let (mut row, mut column) = (0, 0);
    if (removed.len() + 1).saturating_mul(width) <= CELLS_MAX {
        // The length of the longest common subsequence from each pair of positions on.
        let mut common = vec![0_u32; (removed.len() + 1) * width];
        for (row, old) in removed.iter().enumerate().rev() {
            for (column, new) in added.iter().enumerate().rev() {
                let at = row * width + column;
                common[at] = if old == new {
                    common[at + width + 1] + 1
                } else {
                    common[at + width].max(common[at + 1])
                };
            }
        }
        while let (Some(old), Some(new)) = (removed.get(row), added.get(column)) {
            let at = row * width + column;
            let sign = match common[at + width] >= common[at + 1] {
                _ if old == new => ' ',
                true => '-',
                false => '+',
            };
            edits.push((sign, if sign == '+' { new } else { old }));
            (row, column) = (row + usize::from(sign != '+'), column + usize::from(sign != '-'));
        }
    }
    [
        edits,
        signed('-', &removed[row..]),
        signed('+', &added[column..]),
        signed(' ', &old[old.len() - suffix..]),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    #[test]
    fn distant_changes_are_separate_hunks() {
        let diff =
            |old: &str, new: &str| super::unified(&old.replace(' ', "\n"), &new.replace(' ', "\n")).join("|");
        assert_eq!(diff("a b", "a b"), "");
        assert_eq!(
            diff("a b c d e f g h i j k", "x b c d e f g h i k l"),
            "@@ -1,4 +1,4 @@|-a|+x| b| c| d|@@ -7,5 +7,5 @@| g| h| i|-j| k|+l"
        );
    }
}
