package pii

import "strings"

// callingCodes lists the calling codes of countries, each with the lengths of its fixed and mobile
// numbers: b is one digit behind the code, k ten. TestCallingCodes holds it to libphonenumber, which
// itself would cost every worker 37 ms at its start and 1.7 MB of memory.
const callingCodes = " 1k 7k 20ijk 27fghij 30k 31jl 32ij 33j 34j 36ij 39ghijklm 40gj 41j 43efghijklmn 44jk 45i 46hij 47i 48hj 49fghijklmnop 51ij 52k " +
	"53ghik 54kl 55kl 56j 57ik 58k 60ijk 61j 62hijklm 63gijk 64ijk 65i 66ij 81jk 82fgijk 84jk 86hijkl 90k 91k 92jk 93j 94j 95ghijk " +
	"98ghk 211j 212j 213ij 216i 218j 220h 221j 222i 223i 224ij 225k 226i 227i 228i 229k 230hi 231hij 232i 233j 234k 235i 236i 237j " +
	"238h 239h 240j 241hi 242j 243hijk 244j 245j 246h 247f 248h 249j 250ij 251j 252ghij 253i 254hij 255j 256j 257i 258ij 260j 261j " +
	"262j 263fghijk 264ij 265hj 266i 267hi 268i 269h 290ef 291h 297h 298g 299g 350i 351j 352efghijkl 353hijk 354hj 355ij 356i 357i " +
	"358fghijk 359ghij 370i 371i 372hi 373i 374i 375j 376gj 377ij 378ik 380j 381hijklm 382i 383ijklm 385ij 386i 387ij 389i 420j " +
	"421ghj 423hj 500f 501h 502i 503i 504i 505i 506i 507hi 508gj 509i 590j 591i 592h 593ij 594j 595hij 596j 597gh 598i 599hi 670hi " +
	"672g 673h 674h 675hi 676fh 677fh 678fh 679h 680h 681g 682f 683eh 685fghk 686fi 687g 688fgh 689i 690efgh 691h 692h 800i 808i " +
	"850ik 852i 853i 855ij 856ijk 870jm 878m 880ghijk 881jk 882hijklm 883ijklm 886ij 888l 960h 961hi 962ij 963ij 964ijk 965i 966j " +
	"967hij 968i 970ij 971ij 972ijlm 973i 974i 975hi 976ijk 977ik 979j 992j 993i 994j 995j 996j 998j "

// called reports whether d is a calling code with a number of one of its lengths.
func called(d []byte) bool {
	text := make([]byte, 1, 4)
	text[0] = ' '
	for n := range min(3, len(d)) {
		text = append(text, '0'+d[n])
		if at := strings.Index(callingCodes, string(text)) + len(text); at > len(text)-1 && isLetter(callingCodes[at]) {
			lengths, _, _ := strings.Cut(callingCodes[at:], " ")
			return strings.IndexByte(lengths, byte('a'+len(d)-n-1)) >= 0
		}
	}
	return false
}

const phoneWords = "tel phone telephone mobile mob cell fax whatsapp handy telefon téléphone тел телефон моб факс ватсап номер call dial sms звон позвон перезвон anruf rückruf appel llam teléfono 电话 手机 電話 携帯 전화"

// phone looks for a telephone number at i: an international one, or a national one that its
// groups or the words before it give away.
func (f *finder) phone(i int) (start, end int) {
	s := f.s
	var g group
	g.read(s, i, 2)
	if g.n < 7 {
		return 0, 0
	}
	start = i
	if area := s[i:min(len(s), i+6)]; i > f.from && s[i-1] == '(' && strings.IndexByte(area, ')') > 0 && strings.IndexByte(area, '(') < 0 { // (415) 555-2671
		start--
	}
	plus := start > f.from && s[start-1] == '+'
	if plus {
		start--
	}
	if start > 0 && (s[start-1] == '-' || s[start-1] == '/' || s[start-1] == '=' && !plus && g.groups == 1) {
		return 0, 0
	}
	for n := g.n; n >= 7; n-- {
		end = g.end[n]
		if d := g.d[:n]; end > 0 && (plus && f.international(d, s[i:end]) || !plus && f.national(d, s[start:end], start)) {
			return start, end
		}
	}
	return 0, 0
}

func (f *finder) international(d []byte, text string) bool {
	if at := strings.Index(text, "(0)"); at > 0 && at < 6 { // +44 (0)20 7946 0958
		code := len(digitsOf(text[:at]))
		return called(append(append([]byte{}, d[:code]...), d[code+1:]...))
	}
	return called(d)
}

func (f *finder) national(d []byte, text string, at int) bool {
	n, form := len(d), formOf(text)
	spaced := len(form) > 1 && (at < 2 || !isDigit(f.s[at-2]) || text[0] == '(') // and not the end of a longer row
	dated := strings.HasPrefix(form, "2 2 4") || strings.HasPrefix(form, "4 2 2") && d[0] != 0
	switch {
	case n > 9 && d[0] == 0 && d[1] == 0:
		return called(d[2:])
	case n == 11 && (d[0] == 8 || d[0] == 7) && d[1] == 7 && (d[2] == 0 && d[3] != 9 || d[2] == 7 || d[2] == 4 && d[3] == 7): // a mobile number in Kazakhstan
		return true
	case n == 11 && d[0] == 8 && (form == "1 3 3 2 2" || form == "1 3 3 4" || form == "1 4 2 2 2" || form == "1 4 2 4"):
		return true
	case (n == 10 && form == "3 3 4" || n == 11 && d[0] == 1 && form == "1 3 3 4") && d[n-10] > 1 && d[n-7] > 1: // North America
		return true
	case n >= 9 && n <= 12 && spaced && text[0] == '(', (n == 10 || n == 11) && d[0] == 0 && spaced && !dated && form[0] != '1': // an area code, and no date or ISBN
		return true
	}
	return n <= 13 && !dated && f.near(phoneWords, at)
}

// formOf returns the lengths of the groups of digits in a text.
func formOf(text string) string {
	var b []byte
	for group := range strings.FieldsFuncSeq(text, func(r rune) bool { return r < '0' || r > '9' }) {
		b = append(b, '0'+byte(len(group)%10), ' ')
	}
	return strings.TrimSpace(string(b))
}
